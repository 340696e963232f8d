import markdownIt, { type Token } from "markdown-it";
import { createElement, Fragment, type ReactNode, useMemo } from "react";
import "./markdown.css";

const parser = markdownIt({ html: false, linkify: true, maxNesting: 20 });

/** A longer note is shown as text, because layout would block the page. */
const maxLength = 128 << 10;

/**
 * Renders Markdown from an untrusted author. Elements come from the parser's tokens and never from HTML, and no
 * attribute of the source is passed on except a checked link target. An image becomes a link, so nothing is loaded.
 */
export default function Markdown({ text }: { text: string }) {
  const content = useMemo(() => (text.length > maxLength ? <pre>{text}</pre> : render(parser.parse(text, {}))), [text]);
  return <div className="markdown">{content}</div>;
}

/** Returns another element for a token and its rendered children, or undefined for the usual one. */
type Override = (token: Token, children: ReactNode) => ReactNode;

/** Only trusted text, such as the manual, may have an override: it bypasses the checks of links and images. */
export function render(tokens: Token[], override?: Override): ReactNode {
  const open: { token: Token; siblings: ReactNode[] }[] = [];
  let nodes: ReactNode[] = [];
  for (const token of tokens) {
    if (token.nesting === 1) {
      open.push({ token, siblings: nodes });
      nodes = [];
      continue;
    }
    const parent = token.nesting === -1 ? open.pop() : undefined;
    const inLink = open.some((each) => each.token.tag === "a");
    let node = parent ? override?.(parent.token, nodes) : override?.(token, null);
    if (node === undefined) node = parent ? container(parent.token, nodes) : leaf(token, inLink, override);
    nodes = parent?.siblings ?? nodes;
    nodes.push(<Fragment key={nodes.length}>{node}</Fragment>);
  }
  return nodes;
}

function container(token: Token, children: ReactNode): ReactNode {
  if (token.hidden) return children;
  if (token.tag === "a") return link(token.attrGet("href"), children);
  if (token.tag === "ol") return <ol start={Number(token.attrGet("start") ?? 1)}>{children}</ol>;
  // The page has its own first two levels.
  if (token.type === "heading_open") return createElement(`h${Math.min(Number(token.tag.slice(1)) + 2, 6)}`, null, children);
  if (token.tag === "table") return <table tabIndex={0}>{children}</table>;
  const alignment = /right|center/.exec(String(token.attrGet("style")))?.[0];
  return createElement(token.tag, { className: alignment && `align-${alignment}` }, children);
}

function leaf(token: Token, inLink: boolean, override?: Override): ReactNode {
  switch (token.type) {
    case "inline":
      return render(token.children ?? [], override);
    case "code_inline":
      return <code>{token.content}</code>;
    case "code_block":
    case "fence":
      return <pre>{token.content}</pre>;
    case "hr":
      return <hr />;
    case "softbreak":
    case "hardbreak":
      return <br />;
    case "image":
      return link(inLink ? null : token.attrGet("src"), `Image: ${token.content || "untitled"}`);
    default:
      return token.content;
  }
}

function link(target: string | number | null, children: ReactNode): ReactNode {
  if (typeof target !== "string" || !/^(https?:\/\/|mailto:)/i.test(target)) return children;
  return (
    <a href={target} title={target} target="_blank" rel="noopener noreferrer nofollow">
      {children}
    </a>
  );
}
