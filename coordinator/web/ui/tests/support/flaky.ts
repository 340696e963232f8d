import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { stripVTControlCharacters } from "node:util";
import type { FullConfig, FullResult, Reporter, Suite, TestResult } from "@playwright/test/reporter";

const directory = resolve(import.meta.dirname, "../../../../../bin/test-results/browser");
const maxFlaky = 2;

function logOf({ status, errors, stdout, stderr }: TestResult): string {
  const parts = [status, ...errors.map(({ stack, message }) => stack ?? message), stdout.join(""), stderr.join("")];
  return stripVTControlCharacters(parts.join("\n"));
}

/** Applies the rules for repeated Go tests: it keeps both logs, and fails after a crash or too many repetitions. */
export default class FlakyReporter implements Reporter {
  private suite: Suite | undefined;

  onBegin(_: FullConfig, suite: Suite): void {
    this.suite = suite;
    // A run that cannot repeat a test must keep the list of an earlier run that did.
    if (!suite.allTests().some((test) => test.retries > 0)) return;
    rmSync(directory, { recursive: true, force: true });
    mkdirSync(directory, { recursive: true });
  }

  onEnd({ status }: FullResult): Promise<Pick<FullResult, "status">> {
    const flaky: string[] = [];
    let crashed = false;
    for (const test of this.suite?.allTests() ?? []) {
      const [first, second] = test.results.map(logOf);
      if (test.outcome() === "unexpected") console.log(`FAIL  ${test.title}: ${first?.replace(/\s+/g, " ").slice(0, 600) ?? ""}`);
      if (test.outcome() !== "flaky" || !first || !second) continue;
      const log = join(directory, test.title.replace(/\W+/g, "-"));
      writeFileSync(`${log}.log`, first);
      writeFileSync(`${log}.repeat.log`, second);
      flaky.push(`FLAKY ${test.title}: failed (${log}.log), then passed alone (${log}.repeat.log)\n`);
      crashed ||= /panic: |runtime\/panic\.go:|fatal error: /.test(first);
    }
    if (flaky.length > 0) writeFileSync(join(directory, "flaky.txt"), flaky.join(""));
    process.stdout.write(flaky.join(""));
    const rejected = crashed || flaky.length > maxFlaky;
    if (rejected) console.log(`FAIL  a server crashed, or more than ${maxFlaky} tests were repeated`);
    return Promise.resolve({ status: rejected ? "failed" : status });
  }

  printsToStdio(): boolean {
    return false;
  }
}
