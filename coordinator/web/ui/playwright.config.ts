import { defineConfig } from "@playwright/test";
import { findProgram } from "./tests/support/process";

export default defineConfig({
  fullyParallel: true,
  workers: 2,
  forbidOnly: !!process.env.CI,
  reporter: [["list"], ["./tests/support/flaky.ts"]],
  // The timeouts only bound a failure. No test depends on the speed of the machine.
  timeout: 120_000,
  expect: { timeout: 30_000 },
  use: {
    viewport: { width: 1360, height: 820 },
    locale: "en-US",
    timezoneId: "UTC",
    actionTimeout: 30_000,
    screenshot: "only-on-failure",
    contextOptions: { reducedMotion: "reduce" },
    launchOptions: {
      executablePath: process.env.CHROMIUM ?? findProgram("chromium", "chromium-browser", "google-chrome"),
      args: ["--disable-gpu", "--disable-quic", "--disable-component-update"],
    },
  },
  projects: [
    { name: "unit", testDir: "tests/unit" },
    { name: "pages", testDir: "tests/pages" },
    // Chromium aborts a connection that it is opening when a container changes the host's network.
    // These tests therefore run after the others, one at a time, and may be repeated once.
    { name: "services", testDir: "tests/services", dependencies: ["pages"], workers: 1, retries: 1 },
  ],
});
