/**
 * Which copies of an object are right, of what all members have of it. A copy that is damaged by its own checksums is wrong;
 * of the others, what more than half of all members have in common is right. Where that says nothing, nobody knows: the
 * object is listed as inconsistent, and a person decides.
 */
import type { OsdId } from "../../../cluster/base/ids.ts";
import { formatVersion } from "../../../cluster/message/object-version.ts";
import type { ScrubbedObject } from "../../message/peer-messages.ts";

/** By member, undefined where the object is not there. */
export type Copies = ReadonlyMap<OsdId, ScrubbedObject | undefined>;

export type Verdict =
  | { readonly type: "consistent" }
  /** `right`: who has what the others have to get, or, if there is no such object, nothing. */
  | { readonly type: "repairable"; readonly right: readonly OsdId[] }
  | { readonly type: "inconsistent" };

export function judge(copies: Copies): Verdict {
  const groups = new Map<string, OsdId[]>();
  const damaged: OsdId[] = [];
  for (const [osd, copy] of copies) {
    if (copy?.isDamaged) damaged.push(osd);
    else groups.set(contentOf(copy), [...(groups.get(contentOf(copy)) ?? []), osd]);
  }
  if (damaged.length === 0 && groups.size === 1) return { type: "consistent" };
  const [largest = []] = [...groups.values()].sort((left, right) => right.length - left.length);
  const isProven = groups.size === 1 || largest.length * 2 > copies.size;
  if (!isProven || largest.length === 0) return { type: "inconsistent" };
  return { type: "repairable", right: largest };
}

function contentOf(copy: ScrubbedObject | undefined): string {
  if (copy === undefined) return "";
  const { version, size, digest, data } = copy;
  return `${formatVersion(version)} ${size} ${digest} ${data ?? ""}`;
}
