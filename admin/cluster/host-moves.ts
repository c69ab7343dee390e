/**
 * Operations on *moves*, which are changes of the IP addresses of joined hosts.
 *
 * A cluster that appears at new addresses may be a copy of one that still runs. Such a move is
 * *unconfirmed*, and pauses backups and replication until an operator confirms it (invariant N27).
 */
import {
  commitMoves,
  describeMoves,
  isMoveUnconfirmed,
} from "../../cluster/coordination/host-moves.ts";
import { UNCONFIRMED_MOVE_PATH } from "../../cluster/coordination/paths.ts";
import { deleteIfExists } from "../../cluster/zookeeper/recipe/protected-node.ts";
import { defineOperation } from "../core/operation.ts";
import { json, text } from "../view/json-schema.ts";

export const recordAddresses = defineOperation({
  name: "host.address.set",
  summary: "Record the new addresses of hosts",
  allow: [],
  input: { moves: json.array(json.object({ name: text, from: text, to: text })) },
  output: "internal",
  run: ({ session }, { moves }) => commitMoves(session, moves),
  audit: (_, applied) => describeMoves(applied) || undefined,
});

export const confirmMove = defineOperation({
  name: "host.move.confirm",
  summary: "Confirm that the cluster is not a copy, and resume backups and replication",
  allow: [],
  input: {},
  output: "internal",
  async run({ session: { client }, caller }) {
    if (!(await isMoveUnconfirmed(client))) return { resumed: false };
    caller.confirm?.(
      "if this cluster is a copy, it will overwrite the backups and replicas of the original",
    );
    await deleteIfExists(client, UNCONFIRMED_MOVE_PATH);
    return { resumed: true };
  },
  audit: (_, { resumed }) => (resumed ? "confirmed that the cluster is not a copy" : undefined),
});
