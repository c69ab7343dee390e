/** Formats arbitrary bytes for a terminal, as text if that is safe and as a hex dump otherwise. */
import { decodeUtf8 } from "../../cluster/base/bytes.ts";

const BYTES_PER_LINE = 16;

/** Returns undefined if the bytes are not UTF-8 or contain control characters. */
export function printableText(bytes: Uint8Array): string | undefined {
  try {
    const text = decodeUtf8(bytes);
    // biome-ignore lint/suspicious/noControlCharactersInRegex: it detects control characters.
    return /[\u0000-\u0008\u000b-\u001f\u007f-\u009f]/.test(text) ? undefined : text;
  } catch {
    return undefined;
  }
}

/** Returns newline-terminated lines, or "" for empty input. */
export function formatBytesForTerminal(bytes: Uint8Array): string {
  const text = printableText(bytes);
  if (text === undefined) return formatHexDump(bytes).join("");
  return text === "" || text.endsWith("\n") ? text : `${text}\n`;
}

function formatHexDump(bytes: Uint8Array): string[] {
  const lines: string[] = [];
  for (let offset = 0; offset < bytes.byteLength; offset += BYTES_PER_LINE) {
    const part = [...bytes.subarray(offset, offset + BYTES_PER_LINE)];
    const digits = part.map((byte) => byte.toString(16).padStart(2, "0"));
    const [left, right] = [digits.slice(0, 8), digits.slice(8)].map((half) =>
      half.join(" ").padEnd(23),
    );
    const ascii = part.map((byte) =>
      byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : ".",
    );
    const address = offset.toString(16).padStart(8, "0");
    lines.push(`${address}  ${left}  ${right}  |${ascii.join("")}|\n`);
  }
  return lines;
}
