/** Derives the sidebar from the headings and links of docs/README.md. */
import { posix } from "node:path";
import { isPage, toSitePath } from "./markdown.mjs";

export function buildSidebar(index) {
  const listed = new Set();
  const listLinks = (text) =>
    [...text.matchAll(/\[([^\]]+)\]\(([^)\s:]+)\)/g)].flatMap(([, title, href]) => {
      const link = posix.join("docs", href);
      const [file] = href.split("#");
      const isPartOfListedPage = file !== href && index.includes(`](${file})`);
      if (!isPage(posix.join("docs", file)) || isPartOfListedPage || listed.has(link)) return [];
      listed.add(link);
      return { text: toHtml(title), link: `/${toSitePath(link).replace(/\.md\b/, ".html")}` };
    });
  const listItems = (text, marker) => {
    const [introduction, ...sections] = text.split(`\n${marker} `);
    const groups = sections.map((section) => ({
      text: toHtml(section.split("\n", 1)[0]),
      items: listItems(section, `${marker}#`),
    }));
    return [...listLinks(introduction), ...groups.filter(({ items }) => items.length > 0)];
  };
  // The first two groups, which a new reader needs, start open.
  return listItems(index.slice(index.indexOf("\n## ")), "##").map((group, position) => ({
    ...group,
    collapsed: position >= 2,
  }));
}

/** VitePress inserts the sidebar's titles as HTML. */
const toHtml = (title) => title.replaceAll("<", "&lt;").replaceAll("`", "");
