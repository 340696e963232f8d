import "./bars.css";

export interface Series<T> {
  name: string;
  className: string;
  value: (period: T) => number;
}

interface Props<T> {
  periods: T[];
  series: Series<T>[];
  name: (period: T | undefined) => string;
  /** Formats the height of the tallest bar. */
  scale: (n: number) => string;
  /** Returns the text of a bar's tooltip and accessible name. */
  describe: (period: T) => string;
  /** Replaces the scale when every value is 0. */
  empty: string;
  /** A line across the bars, on the same scale. */
  limit?: Omit<Series<T>, "className">;
}

/** Stacked bars, one for each period. */
export function Bars<T>({ periods, series, name, scale, describe, empty, limit }: Props<T>) {
  const height = (period: T) => series.reduce((total, { value }) => total + value(period), 0);
  const max = Math.max(...periods.map((period) => Math.max(height(period), limit?.value(period) ?? 0)));
  return (
    <figure className="chart">
      <small>{max > 0 ? scale(max) : empty}</small>
      <div className="chart-bars">
        {periods.map((period, i) => {
          const label = `${name(period)}: ${describe(period)}`;
          return (
            <div key={i} role="img" aria-label={label} title={label}>
              {limit && limit.value(period) > 0 && (
                <span className="chart-limit" style={{ bottom: `${(100 * limit.value(period)) / max}%` }} />
              )}
              {series.map(
                (each) =>
                  each.value(period) > 0 && (
                    <div key={each.name} className={each.className} style={{ height: `${(100 * each.value(period)) / max}%` }} />
                  ),
              )}
            </div>
          );
        })}
      </div>
      <figcaption>
        <small>{name(periods[0])}</small>
        <small className="chart-legend">
          {series.map((each) => (
            <span key={each.name} className="inline">
              <i className={each.className} />
              {each.name}
            </span>
          ))}
          {limit && (
            <span className="inline">
              <i className="chart-limit" />
              {limit.name}
            </span>
          )}
        </small>
        <small>{name(periods.at(-1))}</small>
      </figcaption>
    </figure>
  );
}
