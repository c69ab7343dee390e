/** Displays object keys and file names, which can contain any character. */

/** Control, bidi and other invisible characters, except the joiners that emoji and Persian use. */
const INVISIBLE = /(?!\u200c|\u200d)[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu;

/** Spells out the characters that could make one key look like another. */
export function printable(text: string): string {
  return text.replaceAll(INVISIBLE, (found) => {
    const hex = (found.codePointAt(0) ?? 0).toString(16).toUpperCase();
    return `[U+${hex.padStart(4, "0")}]`;
  });
}

export function KeyName({ text }: { text: string }) {
  return <bdi class="key-name">{printable(text)}</bdi>;
}
