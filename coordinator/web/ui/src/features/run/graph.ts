export interface GraphStep {
  id: string;
  needs: string[];
  finally?: boolean;
}

export interface Graph {
  /** Step indexes by column, from top to bottom. */
  columns: number[][];
  /** For each step, the steps that it needs directly and not through another one. */
  parents: number[][];
}

/** Arranges steps in columns by their longest chain of dependencies. */
export function layOut(steps: GraphStep[]): Graph {
  const indexes = new Map(steps.map((step, i) => [step.id, i]));
  const ordinary = steps.flatMap((step, i) => (step.finally ? [] : [i]));
  // The first finally step waits for all ordinary steps without naming them.
  const needs = steps.map((step) =>
    step.finally && step.needs.length === 0 ? ordinary : step.needs.flatMap((id) => indexes.get(id) ?? []),
  );
  const dependents = steps.map((): number[] => []);
  needs.forEach((list, i) => list.forEach((need) => dependents[need]?.push(i)));

  const waiting = needs.map((list) => list.length);
  const ancestors = steps.map(() => 0n); // bit sets
  const parents = steps.map((): number[] => []);
  const rows = steps.map(() => 0);
  const columns: number[][] = [];
  let column = steps.flatMap((_, i) => (waiting[i] === 0 ? [i] : []));
  while (column.length > 0) {
    const next: number[] = [];
    for (const i of column) {
      const own = needs[i] ?? [];
      const inherited = own.reduce((set, need) => set | (ancestors[need] ?? 0n), 0n);
      const direct = own.filter((need) => ((inherited >> BigInt(need)) & 1n) === 0n);
      parents[i] = direct;
      ancestors[i] = direct.reduce((set, need) => set | (1n << BigInt(need)), inherited);
      for (const dependent of dependents[i] ?? []) {
        waiting[dependent] = (waiting[dependent] ?? 0) - 1;
        if (waiting[dependent] === 0) next.push(dependent);
      }
    }
    // Placing a step near the mean row of its parents avoids most crossings.
    const pull = (i: number) => (parents[i] ?? []).reduce((sum, parent, _, all) => sum + (rows[parent] ?? 0) / all.length, 0);
    column.sort((a, b) => pull(a) - pull(b) || a - b).forEach((i, row) => (rows[i] = row));
    columns.push(column);
    column = next;
  }
  return { columns, parents };
}

export interface Place {
  column: number;
  row: number;
}

/** Gives each step a row, level with its highest parent where there is room. */
export function place(columns: number[][], parents: number[][], maxRows: number): Map<number, Place> {
  const places = new Map<number, Place>();
  columns.forEach((members, column) => {
    let row = -1;
    members.forEach((i, k) => {
      const level = Math.min(...(parents[i] ?? []).flatMap((parent) => places.get(parent)?.row ?? []));
      row = Math.max(row + 1, Math.min(Number.isFinite(level) ? level : 0, maxRows - (members.length - k)));
      places.set(i, { column, row });
    });
  });
  return places;
}
