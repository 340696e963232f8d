import { callUnaryMethod, useQuery } from "@connectrpc/connect-query";
import { keepPreviousData } from "@tanstack/react-query";
import { SearchIcon } from "lucide-react";
import { type KeyboardEvent, useEffect, useId, useState } from "react";
import { useLocation } from "wouter";
import { SearchService } from "@proto/search_pb";
import { report } from "@/api/action";
import { errorText, transport } from "@/api/client";
import { Dialog } from "@/components/Dialog";
import { count } from "@/lib/format";
import { useDebounced, useShortcut } from "@/lib/hooks";
import { resultsOf } from "./results";
import "./search.css";

/** The search box of the top bar. "s" and Ctrl+K open it. */
export function Search() {
  const [open, setOpen] = useState(false);
  useShortcut("s", () => setOpen(true));
  useEffect(() => {
    const listener = (event: globalThis.KeyboardEvent) => {
      if (event.key !== "k" || !(event.ctrlKey || event.metaKey) || document.querySelector("[role=dialog]")) return;
      event.preventDefault();
      setOpen(true);
    };
    document.addEventListener("keydown", listener);
    return () => document.removeEventListener("keydown", listener);
  }, []);
  return (
    <>
      <button
        type="button"
        className="search-button"
        aria-label="Search Slipway"
        aria-keyshortcuts="s Control+K Meta+K"
        onClick={() => setOpen(true)}
      >
        <SearchIcon size={15} />
        <span>Search</span>
        <kbd aria-hidden="true" />
      </button>
      {open && <SearchDialog onClose={() => setOpen(false)} />}
    </>
  );
}

function SearchDialog({ onClose }: { onClose: () => void }) {
  const id = useId();
  const [, navigate] = useLocation();
  const [text, setText] = useState("");
  const [chosen, setChosen] = useState<string>();
  const query = useDebounced(text.trim(), 120);
  const search = useQuery(SearchService.method.search, { query }, { enabled: query !== "", placeholderData: keepPreviousData, gcTime: 0 });
  const data = text.trim() && !search.error ? search.data : undefined;
  const results = data ? resultsOf(data, query) : [];
  const active = Math.max(
    0,
    results.findIndex((result) => result.href === chosen),
  );
  useEffect(() => {
    document.getElementById(`${id}-${active}`)?.scrollIntoView({ block: "nearest" });
  }, [id, active]);

  const go = (href: string | undefined) => {
    if (!href) return;
    onClose();
    navigate(href);
  };
  // The list may still be that of an earlier text when Enter comes quickly.
  const goToFirst = async (query: string) =>
    go(resultsOf(await callUnaryMethod(transport, SearchService.method.search, { query }), query)[0]?.href);
  const onKeyDown = (event: KeyboardEvent) => {
    if (event.nativeEvent.isComposing) return;
    if (event.key === "ArrowDown" || event.key === "ArrowUp") {
      event.preventDefault();
      setChosen(results.at((active + (event.key === "ArrowDown" ? 1 : -1)) % results.length)?.href);
    } else if (event.key === "Enter" && text.trim()) {
      event.preventDefault();
      if (chosen || (data && query === text.trim() && !search.isPlaceholderData)) go(results[active]?.href);
      else void report(goToFirst(text.trim()));
    }
  };

  let status = "";
  if (text.trim() && search.error) status = errorText(search.error);
  else if (data?.more) status = "There are more results. Add a word to narrow the search.";
  else if (data) status = results.length > 0 ? count(results.length, "result") : "Nothing matches. Each word must be the start of a word.";
  return (
    <Dialog title="Search" description="Find commit messages, hashes, branches, runs and services in all your tenants." onClose={onClose}>
      <input
        className="search-input"
        role="combobox"
        aria-label="Search text"
        aria-autocomplete="list"
        aria-expanded={results.length > 0}
        aria-controls={id}
        aria-activedescendant={results.length > 0 ? `${id}-${active}` : undefined}
        placeholder="refund, 3f9c2ab, ci#12"
        autoCapitalize="off"
        autoComplete="off"
        spellCheck={false}
        enterKeyHint="go"
        value={text}
        onChange={(event) => {
          setText(event.target.value);
          setChosen(undefined);
        }}
        onKeyDown={onKeyDown}
      />
      <div id={id} role="listbox" aria-label="Results" className="search-results" hidden={results.length === 0}>
        {results.map(({ href, icon, title, facts }, i) => (
          <a
            key={href}
            id={`${id}-${i}`}
            href={href}
            role="option"
            aria-selected={i === active}
            tabIndex={-1}
            onClick={(event) => {
              if (event.ctrlKey || event.metaKey || event.shiftKey) return;
              event.preventDefault();
              go(href);
            }}
          >
            {icon}
            <strong>{title}</strong>
            <span className="meta">{facts}</span>
          </a>
        ))}
      </div>
      <p role="status" className="muted search-status">
        {status}
      </p>
    </Dialog>
  );
}
