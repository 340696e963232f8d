import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { create, toBinary } from "@bufbuild/protobuf";
import { AdminService, RunService } from "@proto/api_pb";
import { GetClusterResponseSchema } from "@proto/cluster_pb";
import { IdentityService } from "@proto/identity_pb";
import { MemberService } from "@proto/signin_pb";
import { checkAppearance, checkBothWidths } from "../support/appearance";
import { button, expect, submitDialog, test } from "../support/test";

const phone = { width: 390, height: 800 };

test("an agent's page shows its load and work, and only counts that of other tenants", async ({ page, fleet, tenant, signIn }) => {
  const rival = `${tenant}-rival`;
  await fleet.api(IdentityService).createTenant({ id: rival, grants: ["host_access"] });
  await fleet.finished(await fleet.submit(tenant, { name: "nightly", steps: [{ id: "flaky", run: "exit 3" }] }));
  const gate = fleet.gate();
  const held = [
    await fleet.submit(tenant, { steps: [{ id: "compile", run: gate.wait, resources: { cpu: 0.5, memory: "64Mi" } }] }),
    await fleet.submit(rival, { steps: [{ id: "confidential", run: gate.wait }] }),
  ];
  const [agent] = (await fleet.api(AdminService).listAgents({})).agents;
  await signIn("member");
  await page.goto("/fleet/agents");
  await expect(page.getByRole("meter", { name: "Memory in use" })).toHaveAttribute("aria-valuetext", /^[1-9].*iB in use$/);
  await expect(page.getByRole("row", { name: agent?.name })).toContainText(/0\.5 of \d+ reserved/);
  await checkBothWidths(page, "agents-load");
  await page.getByRole("link", { name: agent?.name, exact: true }).click();

  const running = page.getByRole("region", { name: "Running steps" });
  await expect(running.getByRole("row", { name: "compile" })).toContainText("0.5 CPU, 64 MiB");
  await expect(running).toContainText(/\d steps? of other tenants/);
  await expect(page.getByRole("meter", { name: "Memory in use" })).toBeVisible();
  await expect(page.getByRole("region", { name: "In a drain" }).getByRole("row", { name: "compile" })).toContainText("Finishes");
  await expect(page.getByRole("region", { name: "Recent attempts" }).getByRole("row", { name: "flaky" })).toContainText("Failed");
  await expect(page.getByRole("main")).not.toContainText("confidential");
  await expect(button(page, "Drain")).toHaveCount(0);
  await checkAppearance(page, "agent");
  await page.setViewportSize(phone);
  await checkAppearance(page, "agent-phone");

  await page.getByRole("link", { name: "All its runs" }).click();
  await expect(page.getByRole("main")).toContainText("nightly");
  await button(page, "Filters 1").click();
  await page.getByRole("searchbox", { name: "Agent" }).fill("another-host");
  await expect(page.getByText("No run matches")).toBeVisible();
  gate.open();
  await Promise.all(held.map((run) => fleet.finished(run)));
});

test("the queue shows what a step asks for", async ({ page, fleet, tenant, signIn }) => {
  const run = await fleet.submit(tenant, {
    steps: [{ id: "render", run: "true", tags: { gpu: "large" }, resources: { cpu: 2, memory: "1Gi" } }],
  });
  await signIn("viewer");
  await page.goto("/fleet");
  const row = page.getByRole("row", { name: "render" });
  await expect(row).toContainText("gpu=large");
  await expect(row).toContainText("2 CPU");
  await page.getByLabel("Period").selectOption("6");
  await expect(page.getByRole("img", { name: /: 1 step, median .*, longest / })).toHaveCount(1);
  await checkBothWidths(page, "queue-request");
  await fleet.api(RunService).cancelRun({ run });
});

test("an administrator drains and resumes a pool", async ({ page, fleet, signIn }) => {
  const user = await signIn("admin");
  await fleet.api(MemberService).setRoleBinding({ user, role: "admin", allTenants: true });
  const state = async () => (await fleet.api(AdminService).listAgents({})).agents[0]?.state;
  await page.goto("/fleet/agents");
  await button(page, "Drain a group").click();
  await page.getByLabel("Pool", { exact: true }).selectOption("default");
  await expect(page.getByRole("dialog")).toContainText("This affects 1 agent");
  await checkAppearance(page, "drain-group");
  await submitDialog(page, "Drain", { Reason: "new kernel" });
  expect(await state()).toBe("draining");

  await button(page, "Resume a group").click();
  await submitDialog(page, "Resume", { Pool: "default" });
  expect(await state()).toBe("ready");
});

test("a member removes a cache, and the next run does not find it", async ({ page, fleet, tenant, signIn }) => {
  const run = async (script: string) => {
    const steps = [{ id: "build", run: script, cache: { path: "deps", key: "deps-v1", remote: true } }];
    return (await fleet.finished(await fleet.submit(tenant, { steps }))).state;
  };
  expect(await run("touch deps/bad")).toBe("passed");
  expect(await run("test ! -e deps/bad")).toBe("failed");
  await signIn("member");
  await page.goto(`/tenants/${tenant}/caches`);
  const row = page.getByRole("row", { name: "deps-v1" });
  await expect(row).toContainText("workflow/ci");
  await expect(row).toContainText("Bucket");
  await checkAppearance(page, "caches");
  await button(page, "Remove deps-v1").click();
  await checkAppearance(page, "caches-remove");
  await submitDialog(page, "Remove");
  await expect(page.getByText("No caches")).toBeVisible();
  expect(await run("test ! -e deps/bad")).toBe("passed");
});

test("the scaling tab shows hosts, demand and failures, and keeps a driver's output from tenants", async ({
  page,
  fleet,
  tenant,
  signIn,
}) => {
  const drivers = join(fleet.directory, "data/coordinator/scalers");
  mkdirSync(drivers, { recursive: true });
  const script = '#!/bin/sh\n[ "$1 $SLIPWAY_SCALER_GROUP" != "start cheap" ] || { echo "account 42 has no capacity"; exit 1; }\n';
  writeFileSync(join(drivers, "slow"), script, { mode: 0o755 });
  fleet.cli("pool", "create", tenant, "--tenant", tenant);
  for (const group of ["cheap", "regular"]) {
    fleet.cli("pool", "scale", tenant, "--group", group, "--command", "slow", "--max", "4", "--slots", "2", "--queue", "burst");
  }
  const run = await fleet.submit(tenant, { steps: [{ id: "test", run: "true", queue: "burst", shards: 5 }] });
  const user = await signIn("admin");
  await page.goto("/fleet/scaling");

  const regular = page.getByRole("region", { name: `${tenant}/regular` });
  await expect(regular.getByRole("row", { name: "Starting" })).toHaveCount(3);
  await expect(regular.getByRole("img", { name: "Steps, at most: 5" })).toBeVisible();
  await expect(regular).toContainText("Start 3 hosts: for 5 waiting steps");
  await expect(page.getByRole("region", { name: `${tenant}/cheap` })).toContainText("cannot scale as it should");
  await expect(page.getByRole("main")).not.toContainText("account 42");
  expect(fleet.cli("pool", "show", tenant)).toContain("account 42 has no capacity");
  await checkAppearance(page, "scaling");
  await page.setViewportSize(phone);
  await checkAppearance(page, "scaling-phone");

  await expect(button(page, "Replace hosts")).toHaveCount(0);
  await fleet.api(MemberService).setRoleBinding({ user, role: "admin", allTenants: true });
  await page.reload();
  await regular.getByRole("button", { name: "Replace hosts" }).click();
  await submitDialog(page, "Replace");
  await expect(regular).toContainText(`Refresh requested by ${user}`);
  await checkAppearance(page, "scaling-admin-phone");

  await fleet.api(RunService).cancelRun({ run });
  for (const group of ["cheap", "regular"]) fleet.cli("pool", "unscale", tenant, "--group", group, "--quiet");
  await expect(page.getByText("No pool scales")).toBeVisible();
});

test("the cluster's page shows clocks and latencies", async ({ page, signIn }) => {
  await signIn("viewer");
  await page.goto("/fleet/cluster");
  await expect(page.getByRole("region", { name: "Clocks of agents" }).getByRole("row").nth(1)).toContainText(/In sync|\ds (ahead|behind)/);

  const warning = "its clock is 7m0s ahead of the cluster's; synchronize the clocks with NTP";
  const member = { voter: true, answers: true, state: "follower", clockOffsetSeconds: 0, fsyncSeconds: 0.002 };
  const status = create(GetClusterResponseSchema, {
    leader: "fast",
    warnings: [`member fast: ${warning}`],
    members: [
      {
        ...member,
        node: "fast",
        zone: "a",
        leader: true,
        state: "leader",
        clockOffsetSeconds: 420,
        commitSeconds: 0.005,
        warnings: [warning],
      },
      { ...member, node: "slow", zone: "b", fsyncSeconds: 0.4021, warnings: ["its disk is slow"] },
      { node: "older", zone: "c", voter: true, answers: true, state: "follower" },
    ],
    agentClocks: [{ agent: "a1", name: "build-1", clockOffsetSeconds: -90 }],
  });
  const body = Buffer.from(toBinary(GetClusterResponseSchema, status));
  await page.route("**/slipway.v1.ClusterService/GetCluster*", (route) => route.fulfill({ contentType: "application/proto", body }));
  await page.reload();
  await expect(page.getByRole("region", { name: "Zone a" })).toContainText(/Needs attention.*Clock7m 0s ahead.*Commit5\.0 ms/);
  await expect(page.getByRole("region", { name: "Zone b" })).toContainText("Fsync402.1 ms");
  await expect(page.getByRole("region", { name: "Zone c" })).not.toContainText(/Clock|Fsync|Needs attention/);
  await expect(page.getByRole("row", { name: "build-1" })).toContainText("1m 30s behind");
  await checkBothWidths(page, "cluster-timing");
});
