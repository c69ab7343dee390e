/** Configures `npm run site`, which runs VitePress in the repository's root. */
import { copyFileSync, globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { findBrokenLinks, readTree, toAnchor } from "../../../test/harness/structure.ts";
import { isPage, keepTextLiteral, rewriteLinks, toSitePath } from "./markdown.mjs";
import { buildSidebar } from "./sidebar.mjs";

const tree = readTree();
// VitePress checks links to pages, but not to headings.
const brokenLinks = findBrokenLinks(tree);
if (brokenLinks.length > 0) throw new Error(`fix these broken links:\n${brokenLinks.join("\n")}`);

const logo = `data:image/svg+xml;base64,${readFileSync("dashboard/public/logo.svg", "base64")}`;
const STYLE = `
html:root { --vp-c-brand-1: #0b7a66; --vp-c-brand-2: #085c4d; --vp-code-color: inherit; }
html.dark { --vp-c-brand-1: #5fd0b0; --vp-c-brand-2: #8fe3c8; }`;

export default {
  title: "Kelp",
  description: JSON.parse(tree.get("package.json")).description,
  srcDir: "../..",
  srcExclude: globSync("*/**/*.md", { exclude: ["**/node_modules"] }).filter(
    (path) => !isPage(path),
  ),
  outDir: "../../build/site",
  rewrites: toSitePath,
  metaChunk: true,
  // The search index is one large chunk, which loads only when the reader searches.
  vite: { build: { chunkSizeWarningLimit: 2000 } },
  head: [
    ["link", { rel: "icon", href: logo }],
    ["style", {}, STYLE],
  ],
  markdown: {
    html: false,
    linkify: false,
    attrs: { disable: true },
    anchor: { slugify: toAnchor },
    config: (md) => md.use(keepTextLiteral).use(rewriteLinks, process.env.KELP_SOURCE_URL),
  },
  themeConfig: {
    logo,
    nav: [
      { text: "Documentation", link: "/docs/" },
      { text: "Changelog", link: "/CHANGELOG" },
      // With a target, the browser loads the page instead of VitePress's router.
      { text: "Playground", link: "/playground.html", target: "_self", noIcon: true },
    ],
    sidebar: buildSidebar(tree.get("docs/README.md")),
    outline: [2, 3],
    docFooter: { prev: false, next: false },
    search: {
      provider: "local",
      options: { detailedView: true, miniSearch: { searchOptions: { combineWith: "AND" } } },
    },
  },
  buildEnd: ({ outDir }) => copyFileSync("dist/playground.html", join(outDir, "playground.html")),
};
