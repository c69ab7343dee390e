/** Renders a sequence of terminal screens as a looping SVG animation. */

/** Lines of output, including ANSI colour codes. */
export type TerminalScreen = readonly string[];

export interface TerminalSvgOptions {
  readonly columns: number;
  readonly rows: number;
  /** Display time of each screen. */
  readonly screenMs: number;
  /** Accessible title of the image. */
  readonly title: string;
}

const CELL = { width: 8.4, height: 17 } as const;
const MARGIN = 14;
const FONT = "14px ui-monospace,SFMono-Regular,Menlo,Consolas,'DejaVu Sans Mono',monospace";

/** CSS for each SGR code. */
const STYLES: Readonly<Record<string, string>> = {
  1: "font-weight:bold",
  2: "fill:#8b949e",
  31: "fill:#ff7b72",
  32: "fill:#56d364",
  33: "fill:#e3b341",
  36: "fill:#56d4dd",
};

export function terminalSvg(
  screens: readonly TerminalScreen[],
  { columns, rows, screenMs, title }: TerminalSvgOptions,
): string {
  const width = Math.ceil(columns * CELL.width + 2 * MARGIN);
  const height = Math.ceil(rows * CELL.height + 2 * MARGIN);
  const loopMs = screens.length * screenMs;
  const styles = Object.entries(STYLES).map(([code, style]) => `.c${code}{${style}}`);
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${height}" width="${width}" height="${height}" role="img">`,
    `<title>${escapeXml(title)}</title>`,
    "<style>",
    `text{font:${FONT};fill:#e6edf3;white-space:pre}`,
    ...styles,
    // Each screen is visible for its share of the loop. With reduced motion, the last one stays.
    `.s{visibility:hidden;animation:s ${loopMs}ms steps(1) infinite}`,
    `@keyframes s{0%{visibility:visible}${percent(1 / screens.length)}{visibility:hidden}}`,
    "@media (prefers-reduced-motion:reduce){.s{animation:none}.s:last-child{visibility:visible}}",
    "</style>",
    `<rect width="${width}" height="${height}" rx="8" fill="#0d1117"/>`,
    ...screens.map((screen, at) => {
      const lines = screen.slice(0, rows).map(lineSvg).join("");
      return `<g class="s" style="animation-delay:${at * screenMs}ms">${lines}</g>`;
    }),
    "</svg>",
    "",
  ].join("\n");
}

function percent(share: number): string {
  return `${(100 * share).toFixed(3)}%`;
}

/** Positions each run of text explicitly, because fonts differ in the width of block characters. */
function lineSvg(line: string, row: number): string {
  const y = MARGIN + (row + 0.8) * CELL.height;
  let column = 0;
  let codes: readonly string[] = [];
  const spans: string[] = [];
  // biome-ignore lint/suspicious/noControlCharactersInRegex: matches ANSI escape sequences
  for (const [, code, text = ""] of line.trimEnd().matchAll(/\x1b\[(\d*)m|([^\x1b]+)/g)) {
    if (code !== undefined) {
      codes = ["", "0", "22", "39"].includes(code) ? [] : [...codes, code];
      continue;
    }
    const style = codes.length === 0 ? "" : ` class="${codes.map((each) => `c${each}`).join(" ")}"`;
    const x = (MARGIN + column * CELL.width).toFixed(1);
    const length = [...text].length;
    const textWidth = (length * CELL.width).toFixed(1);
    column += length;
    if (text.trim() === "") continue;
    spans.push(`<tspan x="${x}" textLength="${textWidth}"${style}>${escapeXml(text)}</tspan>`);
  }
  return spans.length === 0 ? "" : `<text y="${y.toFixed(1)}">${spans.join("")}</text>`;
}

function escapeXml(text: string): string {
  return text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll(">", "&gt;");
}
