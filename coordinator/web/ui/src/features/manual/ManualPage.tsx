import { keepPreviousData, useQuery } from "@tanstack/react-query";
import { SearchX } from "lucide-react";
import { useEffect, useRef } from "react";
import { Link, useLocation } from "wouter";
import { report } from "@/api/action";
import { queryClient } from "@/api/client";
import { Empty, Loaded } from "@/components/States";
import { Toasts } from "@/components/Toasts";
import { count } from "@/lib/format";
import { useDebounced, useFilters, useShortcut, useTitle } from "@/lib/hooks";
import { paths } from "@/lib/paths";
import { Article } from "./Article";
import { contents, groupsQuery, pageQuery, searchQuery } from "./queries";
import "./manual.css";

/** The manual needs no session, because it also explains how to sign in. It therefore has a top bar of its own. */
export default function ManualPage() {
  const [path, navigate] = useLocation();
  const name = path.replace(/^\/docs\/?|\/$/g, "") || contents;
  const [filter, setFilters] = useFilters();
  const words = filter("q").trim();
  const input = useRef<HTMLInputElement>(null);
  useShortcut("/", () => input.current?.select());

  const openFirstResult = async () => {
    const [first] = (await queryClient.query(searchQuery(words))).results;
    if (first) navigate(paths.manual(first.name));
  };
  return (
    <>
      <a className="skip-link" href="#content">
        Skip to content
      </a>
      <header className="top-bar manual-bar">
        <Link href="/" className="brand" aria-label="Slipway">
          <img src="/favicon.svg" alt="" width={24} height={24} />
          <span>Slipway</span>
        </Link>
        <Link href={paths.manual()}>Manual</Link>
        <form
          role="search"
          onSubmit={(event) => {
            event.preventDefault();
            void report(openFirstResult());
          }}
        >
          <input
            ref={input}
            type="search"
            aria-label="Search the manual"
            aria-keyshortcuts="/"
            placeholder="Search the manual"
            maxLength={200}
            value={filter("q")}
            onChange={(event) => setFilters({ q: event.target.value })}
          />
        </form>
      </header>
      <div className="manual">
        <Sidebar current={name} />
        <main id="content" tabIndex={-1}>
          {words ? <Results words={words} /> : <Content key={name} name={name} />}
        </main>
      </div>
      <Toasts />
    </>
  );
}

function Sidebar({ current }: { current: string }) {
  const { data: groups = [] } = useQuery(groupsQuery);
  return (
    <nav aria-label="Pages of the manual">
      {groups.map(({ title, pages }) => (
        <details key={title} open={pages.some(({ name }) => name === current)}>
          <summary>{title}</summary>
          {pages.map(({ name, title }) => (
            <Link key={name} href={paths.manual(name)} aria-current={name === current ? "page" : undefined}>
              {title}
            </Link>
          ))}
        </details>
      ))}
      <a href="/llms.txt">llms.txt</a>
    </nav>
  );
}

function Content({ name }: { name: string }) {
  const page = useQuery(pageQuery(name));
  return <Loaded query={page}>{(markdown) => (markdown === null ? <Missing /> : <Article name={name} markdown={markdown} />)}</Loaded>;
}

function Missing() {
  useTitle("Page not found");
  return (
    <Empty icon={SearchX} title="The manual has no such page">
      <p>
        Search for its subject, or see the <Link href={paths.manual()}>table of contents</Link>.
      </p>
    </Empty>
  );
}

function Results({ words }: { words: string }) {
  useTitle("Search the manual");
  const settled = useDebounced(words, 120);
  const search = useQuery({ ...searchQuery(settled), placeholderData: keepPreviousData });
  useEffect(() => {
    scrollTo(0, 0);
  }, [settled]);
  return (
    <div className="stack">
      <h1>Results for “{settled}”</h1>
      <Loaded query={search}>
        {({ results }) => (
          <>
            <p className="muted" role="status">
              {results.length > 0 ? `${count(results.length, "page")}, with the best first` : "No page matches. Try other words."}
            </p>
            <ol className="stack manual-results">
              {results.map(({ name, title, section, excerpt }) => (
                <li key={name}>
                  <Link href={paths.manual(name)}>{section ? `${title} › ${section}` : title}</Link>
                  <p>{excerpt}</p>
                  <small>{name}</small>
                </li>
              ))}
            </ol>
          </>
        )}
      </Loaded>
    </div>
  );
}
