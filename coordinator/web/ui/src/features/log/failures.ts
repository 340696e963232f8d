/** Matches the lines in which common compilers, test runners and shells report a failure. It must be valid RE2. */
export const failurePattern = [
  String.raw`^\s*(--- FAIL:|FAIL(ED)?:?\s+\S|not ok \d|[✗✕✘×●] )`,
  String.raw`^\s*(panic|fatal|fatal error|FATAL|[Ee]rror(\[\w+\])?|ERROR|[\w.]*(Error|Exception)( \[\w+\])?):\s`,
  String.raw`^\s*[\w./-]+\.go:\d+(:\d+)?: `,
  String.raw`[\d)]:? (- )?(fatal )?error( \w+)?: `,
  String.raw`^(E   |\[ERROR\] \S|npm (ERR!|error) \S|make(\[\d+\])?: \*\*\*|::error)`,
  String.raw`: (command not found|not found|Permission denied|No such file or directory)$`,
].join("|");

/** Only the end of a log is searched for failures, so that a large log opens as fast as a small one. */
export const failureWindow = 2000;
