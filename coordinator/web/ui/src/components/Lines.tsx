import "./bars.css";
import "./lines.css";

export interface Line<T> {
  name: string;
  className: string;
  /** Returns undefined for a value that was not measured, which leaves a gap. */
  value: (point: T) => number | undefined;
}

interface Props<T> {
  label: string;
  /** Times are in milliseconds. A point covers the step that starts at its time. */
  from: number;
  to: number;
  step: number;
  points: T[];
  at: (point: T) => number;
  lines: Line<T>[];
  marks: { at: number; name: string; title: string }[];
  format: (n: number) => string;
}

const clock = new Intl.DateTimeFormat(undefined, { hour: "2-digit", minute: "2-digit" });
const precise = new Intl.DateTimeFormat(undefined, { timeStyle: "medium" });

/** The least distance between the names of two marks, in percent of the width. */
const markGap = 8;

/** Values over time, with marks for events. Both axes run from 0 to 100. */
export function Lines<T>({ label, from, to, step, points, at, lines, marks, format }: Props<T>) {
  const values = points.flatMap((point) => lines.flatMap(({ value }) => value(point) ?? []));
  const max = Math.max(0, ...values);
  const x = (time: number) => Math.min(Math.max((100 * (time - from)) / (to - from), 0), 100);
  const path = ({ value }: Line<T>) => {
    let previous: number | undefined;
    const segments = points.map((point) => {
      const n = value(point);
      if (n === undefined) return "";
      const joined = previous === at(point) - step;
      previous = at(point);
      const position = `${x(at(point) + step / 2).toFixed(2)} ${(max > 0 ? 100 - (100 * n) / max : 100).toFixed(2)}`;
      return joined ? `L${position}` : `M${position}h0`; // h0 draws a lone point
    });
    return segments.join("");
  };
  const describe = (point: T) => {
    const parts = lines.map(({ name, value }) => {
      const n = value(point);
      return `${name}: ${n === undefined ? "not measured" : format(n)}`;
    });
    return [precise.format(at(point)), ...parts].join("\n");
  };
  const named = marks.filter((mark, i) => x(marks[i + 1]?.at ?? Infinity) - x(mark.at) >= markGap || i === marks.length - 1);
  const scale = values.length > 0 ? format(max) : "Not measured in this period";
  return (
    <figure className="chart">
      <small>{scale}</small>
      <svg className="chart-lines" role="img" aria-label={`${label}, at most: ${scale}`}>
        <svg viewBox="0 0 100 100" preserveAspectRatio="none">
          {points.map((point) => (
            <rect key={at(point)} x={x(at(point))} width={x(at(point) + step) - x(at(point))} height={100}>
              <title>{describe(point)}</title>
            </rect>
          ))}
          {lines.map((line) => (
            <path key={line.name} className={line.className} d={path(line)} />
          ))}
        </svg>
        {marks.map((mark) => (
          <g key={mark.title}>
            <title>{mark.title}</title>
            <line x1={`${x(mark.at)}%`} x2={`${x(mark.at)}%`} y2="100%" />
            {named.includes(mark) && (
              <text x={`${x(mark.at)}%`} y={12} dx={x(mark.at) > 90 ? -3 : 3} textAnchor={x(mark.at) > 90 ? "end" : "start"}>
                {mark.name}
              </text>
            )}
          </g>
        ))}
      </svg>
      <figcaption>
        <small>{clock.format(from)}</small>
        <small className="chart-legend">
          {lines.map(({ name, className }) => (
            <span key={name} className="inline">
              <i className={className} />
              {name}
            </span>
          ))}
        </small>
        <small>{clock.format(to)}</small>
      </figcaption>
    </figure>
  );
}
