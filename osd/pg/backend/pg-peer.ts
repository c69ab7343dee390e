/** What the primary of a PG knows of another OSD that has to do with it in this interval. */
import type { OsdId } from "../../../cluster/base/ids.ts";
import type { Position } from "../../store/object-store.ts";
import { positionOf } from "../../store/position.ts";
import type { NamedObject } from "../peering/merge-log.ts";
import { MissingSet } from "../state/missing-set.ts";

export class PgMember {
  readonly osd: OsdId;
  /** Of what it is to have by now, what it has not. */
  readonly missing = new MissingSet();
  /** Undefined: it is to have everything. Others are filled object by object, and count for nothing until then (O6). */
  backfilledTo: Position | undefined;

  constructor(osd: OsdId, backfilledTo: Position | undefined) {
    this.osd = osd;
    this.backfilledTo = backfilledTo;
  }

  get isWhole(): boolean {
    return this.backfilledTo === undefined;
  }

  /** Whether it is to have that object by now; else it gets the log entry alone. */
  holds({ object, hash }: NamedObject): boolean {
    if (this.backfilledTo === undefined) return true;
    return Buffer.compare(positionOf({ hash, name: object }), this.backfilledTo) < 0;
  }
}
