import { useCallback, useEffect, useEffectEvent, useState, useSyncExternalStore } from "react";
import { useSearchParams } from "wouter";

/** Returns the current time and renders again at an interval; 0 stops the clock. */
export function useNow(intervalMs: number): number {
  const [now, setNow] = useState(Date.now);
  useEffect(() => {
    if (intervalMs === 0) return;
    const timer = setInterval(() => setNow(Date.now()), intervalMs);
    return () => clearInterval(timer);
  }, [intervalMs]);
  return now;
}

export function useTitle(title: string): void {
  useEffect(() => {
    document.title = `${title} · Slipway`;
  }, [title]);
}

const narrow = matchMedia("(max-width: 800px)");

function onNarrowChange(notify: () => void) {
  narrow.addEventListener("change", notify);
  return () => narrow.removeEventListener("change", notify);
}

/** Reports whether the phone layout applies. The width matches the style sheets. */
export function useNarrow(): boolean {
  return useSyncExternalStore(onNarrowChange, () => narrow.matches);
}

export function useDebounced<T>(value: T, ms: number): T {
  const [settled, setSettled] = useState(value);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(value), ms);
    return () => clearTimeout(timer);
  }, [value, ms]);
  return settled;
}

/** Binds a single key, unless the user is typing or a dialog or menu is open. */
export function useShortcut(key: string | undefined, action: () => void): void {
  const onKey = useEffectEvent((event: KeyboardEvent) => {
    const busy = event.target instanceof Element && event.target.closest("input, textarea, select, [role=dialog], [role=menu]");
    if (event.key !== key || busy || event.ctrlKey || event.metaKey || event.altKey) return;
    event.preventDefault();
    action();
  });
  useEffect(() => {
    const listener = (event: KeyboardEvent) => onKey(event);
    document.addEventListener("keydown", listener);
    return () => document.removeEventListener("keydown", listener);
  }, []);
}

/** A boolean preference that is kept in the browser. */
export function usePreference(name: string, preset: boolean): [boolean, () => void] {
  const key = `slipway.${name}`;
  const [value, setValue] = useState(() => (localStorage.getItem(key) ?? String(preset)) === "true");
  const toggle = () => {
    localStorage.setItem(key, String(!value));
    setValue(!value);
  };
  return [value, toggle];
}

/** Filters that live in the query string. Changing one returns to the first page. */
export function useFilters(): [(name: string) => string, (changes: Record<string, string>) => void] {
  const [params, setParams] = useSearchParams();
  const set = useCallback(
    (changes: Record<string, string>) => {
      const next = new URLSearchParams(location.search);
      next.delete("before");
      for (const [name, value] of Object.entries(changes)) {
        if (value) next.set(name, value);
        else next.delete(name);
      }
      setParams(next, { replace: !("before" in changes) });
    },
    [setParams],
  );
  return [(name) => params.get(name) ?? "", set];
}
