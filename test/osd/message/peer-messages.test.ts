import { expect, test } from "vitest";
import { epoch } from "../../../cluster/base/ids.ts";
import { epochCodec } from "../../../cluster/map/osd-info.ts";
import { pgIdCodec } from "../../../cluster/message/osd-report.ts";
import { encode, optional, record, u53 } from "../../../cluster/wire/codec.ts";
import { messageBody } from "../../../cluster/wire/registry.ts";
import { osdRegistry } from "../../../osd/message/peer-messages.ts";
import { logEntry } from "../../../osd/types/log-entry.ts";
import { objectChange } from "../../../osd/types/object-change.ts";
import { entry } from "../pg/entries.ts";
import { changeOf, POOL } from "../pg/stored-objects.ts";

const REPLICATE_ID = 0x0510;
const replicateV1 = messageBody({
  sender: record({ nonce: u53, epoch: epochCodec }),
  pg: pgIdCodec,
  since: epochCodec,
  entry: logEntry,
  change: optional(objectChange),
  trimTo: u53,
});

test.each([
  ["with", changeOf({ rows: { key: "value" } })],
  ["without", undefined],
])("a version 1 replicate message %s a change decodes as a batch of one", (_, change) => {
  const sender = { nonce: 7, epoch: epoch(3) };
  const header = { sender, pg: { pool: POOL, seed: 5 }, since: epoch(2), trimTo: 4 };
  const write = { entry: entry("3'9"), change };
  const decoded = osdRegistry.decode(REPLICATE_ID, encode(replicateV1, { ...header, ...write }));
  expect(decoded).toEqual({ type: "replicate", ...header, writes: [write] });
});
