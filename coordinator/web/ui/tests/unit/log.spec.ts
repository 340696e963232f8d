import { create } from "@bufbuild/protobuf";
import { expect, test } from "@playwright/test";
import { LogRecordSchema } from "@proto/types_pb";
import { parseAnsi } from "@/features/log/ansi";
import { groupsOf, hides, lineAt, outermost, rowOf } from "@/features/log/folds";
import { type Line, parseRecord } from "@/features/log/lines";
import { withLinks } from "@/features/log/links";

const text = (line: string) =>
  parseAnsi(line)
    .spans.map((span) => span.text)
    .join("");

test("ANSI colours and attributes are parsed", () => {
  const styles: [string, object][] = [
    ["1;31", { bold: true, foreground: 1 }],
    ["92;104", { foreground: 10, background: 12 }],
    ["38;5;196;4", { foreground: "rgb(255 0 0)", underline: true }],
    ["48;2;1;2;3;3", { background: "rgb(1 2 3)", italic: true }],
    ["38:2::1:2:999", { foreground: "rgb(1 2 255)" }],
    ["38;5;232", { foreground: "rgb(8 8 8)" }],
    ["31;0", {}],
    ["38;5", {}],
  ];
  for (const [parameters, style] of styles) expect(parseAnsi(`\x1b[${parameters}mx`).spans, parameters).toEqual([{ text: "x", style }]);
  expect(parseAnsi("next line", parseAnsi("\x1b[32mgreen").style).spans[0]?.style).toEqual({ foreground: 2 });
});

test("URLs become links", () => {
  const links = (line: string) => [...new Set(withLinks(parseAnsi(line).spans).flatMap(({ href }) => href ?? []))];
  const cases: [string, string[]][] = [
    ["see https://a.test/x?y=1&z=%20#top.", ["https://a.test/x?y=1&z=%20#top"]],
    ["(http://a.test/Go_(language)), <http://b.test>", ["http://a.test/Go_(language)", "http://b.test"]],
    [`{"url":"http://[::1]:80/a"} 'http://c.test'`, ["http://[::1]:80/a", "http://c.test"]],
    ["\x1b[36mhttp://localhost:\x1b[1m5173\x1b[22m/\x1b[39m ready", ["http://localhost:5173/"]],
    ["http://a.test/\u202eevil", ["http://a.test/"]],
    ["javascript:alert(1) file:///etc http:// http://host:port", []],
  ];
  for (const [line, want] of cases) {
    expect(links(line), line).toEqual(want);
    expect(
      withLinks(parseAnsi(line).spans)
        .map((piece) => piece.text)
        .join(""),
    ).toBe(text(line));
  }
});

test("the parts of a slow line are joined", () => {
  const join = (...parts: (string | Uint8Array)[]) => {
    let line: Line | undefined;
    for (const part of parts) {
      const data = typeof part === "string" ? new TextEncoder().encode(part) : part;
      line = parseRecord(create(LogRecordSchema, { stream: "stdout", data, partial: true }), line, {});
    }
    return line?.spans.map((span) => span.text).join("");
  };
  expect(join("10%\r", "50%\r", "100%")).toBe("100%");
  expect(join("\r10%", "\r5", "0%")).toBe("50%");
  expect(join("testing..", ". \x1b[3", "2mok")).toBe("testing... ok");
  expect(join(new Uint8Array([0xe2, 0x96]), new Uint8Array([0x88]))).toBe("█");
  expect(join(`${"1%\r".repeat(5000)}2`, "%")).toBe("2%");
  expect(join("x".repeat(16384), "y")).toBe("y");
});

test("other escape sequences are dropped", () => {
  expect(text("\x1b]8;;https://example.com\x07link\x1b]8;;\x1b\\\x1b[2K\x1b[?25l\x1b(B\x07\tend\x1b")).toBe("link\tend");
  expect(text("10%\r50%\x1b[1G100%\r")).toBe("100%");
});

test("rows and lines map to each other around any folds", () => {
  const kinds = ["", "::group::a", "##[endgroup]", "::step::b", "::endstep::c"];
  const wrong: string[][] = [];
  for (let log = 0; log < 5 ** 5; log++) {
    const lines = Array.from({ length: 5 }, (_, line) => ({ line, text: kinds[Math.floor(log / 5 ** line) % 5] ?? "" }));
    const groups = groupsOf(lines.filter((line) => line.text));
    const folds = outermost(groups);
    const visible = lines.map(({ line }) => line).filter((line) => !groups.some((fold) => hides(fold, line)));
    const got = { lines: visible.map((_, row) => lineAt(folds, row)), rows: lines.map(({ line }) => rowOf(folds, line)) };
    const want = { lines: visible, rows: lines.map(({ line }) => visible.findLastIndex((shown) => shown <= line)) };
    if (JSON.stringify(got) !== JSON.stringify(want)) wrong.push(lines.map((line) => line.text));
  }
  expect(wrong).toEqual([]);
});
