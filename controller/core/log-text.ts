/** Formats an operator's change for the cluster log. */
import { principalOf } from "../../cluster/base/author.ts";
import { toWellFormed } from "../../cluster/base/bytes.ts";
import type { PeerName } from "../../cluster/base/ids.ts";

/** Text and author together fit in one cluster log event, so the author is never cut off. */
const MAX_CHANGE_LENGTH = 360;
const MAX_AUTHOR_LENGTH = 128;

export function formatChange(text: string, author: string): string {
  return `${toLogText(text, MAX_CHANGE_LENGTH)}, by ${author}`;
}

export function formatAuthor(author: string, from: PeerName): string {
  // A name can contain "@", so cutting off the address would turn it into another principal's.
  const name = principalOf(author);
  const shortened = toLogText(name, MAX_AUTHOR_LENGTH - "@...".length) + author.slice(name.length);
  return toLogText(shortened, MAX_AUTHOR_LENGTH) || from;
}

/** Removes control characters, so that the text cannot forge a log line or drive a terminal. */
export function toLogText(text: string, maxLength: number): string {
  const shortened = text.length <= maxLength ? text : `${text.slice(0, maxLength - 3)}...`;
  return toWellFormed(shortened.replaceAll(/\p{Cc}/gu, ""));
}
