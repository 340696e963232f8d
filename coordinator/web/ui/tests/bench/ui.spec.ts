import type { Browser, Locator, Page } from "@playwright/test";
import { RunService } from "@proto/api_pb";
import { expect, logLines, reportNetworkChanges, test } from "../support/test";

const median = (values: number[]) => values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)] ?? NaN;

function row(name: string, value: string, goal?: string, met?: boolean) {
  console.log(`${name.padEnd(52)}${value.padEnd(44)}${goal ? `goal ${goal}: ${met ? "met" : "MISSED"}` : ""}`);
}

/** Opens a URL with an empty cache, and measures the time until an element is shown and the memory after that. */
async function open(browser: Browser, signedIn: Page, url: string, shown: (page: Page) => Locator) {
  const context = await browser.newContext({ storageState: await signedIn.context().storageState() });
  const page = await context.newPage();
  reportNetworkChanges(page);
  await page.goto(url, { waitUntil: "commit" });
  // Playwright's own polling backs off, so the page notes the time of each change itself.
  await page.evaluate(() => new MutationObserver(() => performance.mark("changed")).observe(document, { childList: true, subtree: true }));
  await expect(shown(page)).toBeInViewport();
  const ms = await page.evaluate(() => performance.getEntriesByName("changed").at(-1)?.startTime ?? performance.now());
  const devtools = await context.newCDPSession(page);
  await devtools.send("HeapProfiler.collectGarbage");
  const { usedSize, embedderHeapUsedSize, backingStorageSize } = await devtools.send("Runtime.getHeapUsage");
  const scriptBytes = await page.evaluate(() =>
    (performance.getEntriesByType("resource") as PerformanceResourceTiming[])
      .filter(({ name }) => name.endsWith(".js"))
      .reduce((sum, entry) => sum + entry.encodedBodySize, 0),
  );
  await context.close();
  return { ms, megabytes: (usedSize + embedderHeapUsedSize + backingStorageSize) / 1e6, scriptBytes };
}

test("a log of 1 GiB beside one of 1 MiB", async ({ browser, page, fleet, tenant, signIn }) => {
  await fleet.crash();
  await fleet.start("--log-limit", "2Gi");
  await signIn("viewer");
  const logs = [];
  for (const bytes of [2 ** 20, 2 ** 30]) {
    const lines = bytes / 128;
    const run = await fleet.submit(tenant, {
      steps: [{ id: "a", run: `seq -f 'row %.0f' ${lines} | awk '{printf "%-16s%0111d\\n", $0, NR * 7919}'` }],
    });
    expect((await fleet.finished(run)).steps[0]?.attempts[0]?.log).toMatchObject({ bytes, truncated: false });
    logs.push({ run, lines, samples: [] as Awaited<ReturnType<typeof open>>[] });
  }
  // Each position is in another chunk of the large log, so the coordinator's cache does not help it.
  for (const position of [0, 0.13, 0.27, 0.41, 0.5, 0.66, 0.78, 0.91, 1]) {
    for (const { run, lines, samples } of logs) {
      const url = `${fleet.url}/runs/${run}/steps/a#L${Math.max(1, Math.round(position * lines))}`;
      samples.push(await open(browser, page, url, (opened) => logLines(opened).locator(".selected .log-text")));
    }
  }
  for (const [name, unit, field] of [
    ["time", "ms", "ms"],
    ["browser memory", "MB", "megabytes"],
  ] as const) {
    const [small = NaN, large = NaN] = logs.map(({ samples }) => median(samples.map((sample) => sample[field])));
    row(
      `Open a log at a line, ${name}: 1 GiB / 1 MiB`,
      `${large.toFixed(1)} ${unit} / ${small.toFixed(1)} ${unit} = ${(large / small).toFixed(2)}x`,
      "2x",
      large <= 2 * small,
    );
  }
  const script = (logs[0]?.samples[0]?.scriptBytes ?? NaN) / 1000;
  row("First load, compressed JavaScript", `${script.toFixed(0)} kB`, "300 kB", script <= 300);
});

test("a run of 2,000 steps beside one of 20", async ({ browser, page, fleet, tenant, signIn }) => {
  await signIn("viewer");
  const results = [];
  for (const size of [20, 2000]) {
    // Ten stages, in which each step needs two of the stage before. No agent has the tag, so the run stays live.
    const width = size / 10;
    const steps = Array.from({ length: size }, (_, i) => ({
      id: `s${i}`,
      run: "true",
      tags: { none: "none" },
      needs: i < width ? [] : [`s${i - width}`, `s${(i - width) ^ 1}`],
    }));
    const run = await fleet.submit(tenant, { steps });
    const times = new Map<string, number>();
    for (const tab of ["steps", "graph", "timeline"]) {
      const samples = [];
      for (let i = 0; i < 3; i++)
        samples.push((await open(browser, page, `${fleet.url}/runs/${run}/${tab}`, (opened) => opened.locator('a[href$="/steps/s1"]'))).ms);
      times.set(`open the ${tab} tab`, median(samples));
    }
    await page.goto(`/runs/${run}/steps/s0`);
    await expect(page.getByRole("heading", { name: "s0" })).toBeVisible();
    const keys = await page.evaluate(async () => {
      const samples = [];
      for (let i = 0; i < 15; i++) {
        const start = performance.now();
        document.dispatchEvent(new KeyboardEvent("keydown", { key: "j" }));
        await new Promise((resolve) => requestAnimationFrame(() => setTimeout(resolve)));
        samples.push(performance.now() - start);
      }
      return samples;
    });
    await expect(page.getByRole("heading", { name: "s15" })).toBeVisible();
    results.push(times.set("select the next step", median(keys)));
    await page.goto("about:blank");
    await fleet.api(RunService).cancelRun({ run });
  }
  for (const [name, small] of results[0] ?? []) {
    const large = results[1]?.get(name) ?? NaN;
    row(`2,000 / 20 steps, ${name}`, `${large.toFixed(0)} ms / ${small.toFixed(0)} ms = ${(large / small).toFixed(2)}x`);
  }
});
