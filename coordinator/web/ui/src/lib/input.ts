/** Reads lines of the form NAME=VALUE. `what` names the field in an error. */
export function parsePairs(text: string, what: string): Record<string, string> {
  const entries = text.split(/\r?\n/).flatMap((line, i) => {
    if (line.trim() === "") return [];
    const at = line.indexOf("=");
    if (at < 1) throw new Error(`line ${i + 1} of ${what} is not of the form NAME=VALUE`);
    return [[line.slice(0, at).trim(), line.slice(at + 1)] as const];
  });
  return Object.fromEntries(entries);
}

/** Returns the content of a secret. As in the CLI, a single line loses its line ending, and anything else is unchanged. */
export function secretContent(text: string) {
  const line = /^([^\r\n]*)\r?\n$/.exec(text)?.[1];
  return { case: "value" as const, value: new TextEncoder().encode(line ?? text) };
}
