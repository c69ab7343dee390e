/** Plugins of markdown-it that adapt pages written for GitHub. Paths are relative to the root. */
import { existsSync } from "node:fs";
import { posix } from "node:path";

export const isPage = (path) => /^(?:docs\/.+|bench\/README|[^/]+)\.md$/.test(path);

/** A README becomes the index page of its folder. */
export const toSitePath = (path) => path.replace(/(?<=^|\/)README\.md/, "index.md");

/** Keeps Vue from evaluating `{{ }}`, and hides comments, which would show because HTML is off. */
export function keepTextLiteral(md) {
  const render = md.renderer.render.bind(md.renderer);
  md.renderer.render = (...args) =>
    render(...args)
      .replaceAll(/<p>&lt;!--.*--&gt;<\/p>/g, "")
      .replaceAll("{{", "{&#123;");
}

/**
 * Points links to pages at their paths on the site. A link to any other file leads to `sourceUrl`,
 * the address of the repository's files. Without that address, the link becomes plain text.
 */
export function rewriteLinks(md, sourceUrl) {
  md.core.ruler.push("rewrite-links", ({ tokens, env }) => {
    const inline = tokens.flatMap(({ children }) => children ?? []);
    for (const [index, token] of inline.entries()) {
      if (token.type !== "link_open" || /^(?:#|\w+:)/.test(token.attrGet("href"))) continue;
      const link = posix.join(posix.dirname(env.relativePath), token.attrGet("href"));
      const [path] = link.split("#");
      if (!existsSync(path)) throw new Error(`${env.relativePath} links to missing file ${path}`);
      if (isPage(path)) token.attrSet("href", `/${toSitePath(link)}`);
      else if (sourceUrl) token.attrSet("href", `${sourceUrl}/${link}`);
      else {
        const close = inline.slice(index).find(({ type }) => type === "link_close");
        Object.assign(token, { type: "span_open", tag: "span", attrs: [["title", path]] });
        Object.assign(close, { type: "span_close", tag: "span" });
      }
    }
  });
}
