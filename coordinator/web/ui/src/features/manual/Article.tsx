import markdownIt, { type Token } from "markdown-it";
import { createElement, type ReactNode, useEffect, useMemo } from "react";
import { Link } from "wouter";
import { useLocationProperty } from "wouter/use-browser-location";
import { render } from "@/features/run/Markdown";
import { useTitle } from "@/lib/hooks";
import { citedPage, paths } from "@/lib/paths";
import { contents } from "./queries";

// HTML is parsed only to leave out comments. It never becomes an element.
const parser = markdownIt({ html: true });

/** A page with this many sections lists them below its title. */
const manySections = 6;

interface Heading {
  tag: string;
  id: string;
  text: string;
}

/** Gives each heading the anchor that GitHub and `slipway docs` use for it. */
function headingsOf(tokens: Token[]): Map<Token, Heading> {
  const headings = new Map<Token, Heading>();
  const repeats = new Map<string, number>();
  tokens.forEach((token, i) => {
    if (token.type !== "heading_open") return;
    const text = (tokens[i + 1]?.children ?? []).map(({ content }) => content).join("");
    const slug = text
      .toLowerCase()
      .replace(/[^\p{L}\p{Nd} _-]/gu, "")
      .replaceAll(" ", "-");
    const earlier = repeats.get(slug) ?? 0;
    repeats.set(slug, earlier + 1);
    headings.set(token, { tag: token.tag, id: earlier > 0 ? `${slug}-${earlier}` : slug, text });
  });
  return headings;
}

function resolve(page: string, target: unknown): URL {
  return new URL(String(target), `${location.origin}/docs/${page}.md`);
}

/** Returns the element for a token, or undefined if it looks the same as in any other Markdown. */
function element(page: string, headings: Map<Token, Heading>, token: Token, children: ReactNode): ReactNode {
  const heading = headings.get(token);
  if (heading?.tag === "h1") {
    return (
      <>
        <h1 id={heading.id}>{children}</h1>
        <Sections headings={[...headings.values()].filter(({ tag }) => tag === "h2")} />
      </>
    );
  }
  if (heading) return createElement(heading.tag, { id: heading.id }, <a href={`#${heading.id}`}>{children}</a>);
  switch (token.type) {
    case "link_open": {
      const url = resolve(page, token.attrGet("href"));
      if (url.origin !== location.origin) return undefined;
      const name = url.pathname.replace(/^\/docs\/|\.md$/g, "");
      return <Link href={paths.manual(name === contents ? "" : name) + url.hash}>{children}</Link>;
    }
    case "code_inline": {
      const cited = citedPage(token.content);
      const code = <code>{token.content}</code>;
      return cited ? <Link href={cited}>{code}</Link> : code;
    }
    case "image":
      return <img src={resolve(page, token.attrGet("src")).pathname} alt={token.content} />;
    case "fence":
      return <pre tabIndex={0}>{token.content}</pre>;
    case "softbreak":
      return " ";
    case "html_block":
      return null;
    default:
      return undefined;
  }
}

function Sections({ headings }: { headings: Heading[] }) {
  if (headings.length < manySections) return null;
  return (
    <details className="manual-sections">
      <summary>On this page</summary>
      <ul>
        {headings.map(({ id, text }) => (
          <li key={id}>
            <a href={`#${id}`}>{text}</a>
          </li>
        ))}
      </ul>
    </details>
  );
}

/** Renders a page of the manual, and scrolls to the section that the address names. */
export function Article({ name, markdown }: { name: string; markdown: string }) {
  const { title, content } = useMemo(() => {
    const tokens = parser.parse(markdown, {});
    const headings = headingsOf(tokens);
    return {
      title: [...headings.values()][0]?.text ?? name,
      content: render(tokens, (token, children) => element(name, headings, token, children)),
    };
  }, [name, markdown]);
  useTitle(title);
  const anchor = useLocationProperty(() => location.hash.slice(1));
  useEffect(() => {
    const section = document.getElementById(anchor);
    if (section) section.scrollIntoView();
    else scrollTo(0, 0);
  }, [name, anchor]);
  return <article className="markdown">{content}</article>;
}
