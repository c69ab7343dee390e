/**
 * Answers a retransmitted change of a name or extended attribute in a lost session (invariant F3).
 *
 * After BADSESSION, the client would repeat the change in a new session and get EXIST or NOENT.
 * SQLite, which commits by removing its journal, would report an I/O error. If the file system has
 * recorded the change, the server instead returns its result, as RFC 8881, section 2.10.6.5 allows
 * for a dead session. The client learns of the failover from its next request.
 */
import { assertDefined } from "../../cluster/base/assert.ts";
import type { FileSystem } from "../core/file-system.ts";
import { ATTRIBUTE_OPERATIONS } from "./attribute-operations.ts";
import { CompoundContext, type FileAction } from "./context.ts";
import { NAMESPACE_OPERATIONS } from "./namespace-operations.ts";
import type { Args, OperationName, OperationResult } from "./protocol.ts";
import { StatusError } from "./status.ts";
import { XATTR_OPERATIONS } from "./xattr-operations.ts";

/** The client cannot reclaim its locks, in any file system, until it has a reply. */
export const MAX_REPLAY_WAIT_MS = 3_000;
/** The supported COMPOUNDs. They read nothing until the change has proved to be a retransmission. */
const REPLAYABLE =
  /^putfh (?:savefh putfh )?(?:create|link|remove|rename|setxattr|removexattr)(?: getfh| restorefh)?(?: getattr)?$/;
const IMPLEMENTATIONS = { ...ATTRIBUTE_OPERATIONS, ...NAMESPACE_OPERATIONS, ...XATTR_OPERATIONS };

class ReplayContext extends CompoundContext {
  override async modify<T>(name: OperationName, action: FileAction<T>): Promise<T> {
    const opening = Promise.resolve(this.authorize("modify").fileSystem("modify"));
    const files = await new Promise<FileSystem | undefined>((resolve, reject) => {
      const timer = this.server.clock.after(MAX_REPLAY_WAIT_MS, () => resolve(undefined));
      void opening.then(resolve, reject).then(() => timer.cancel());
    });
    const caller = this.admit(name);
    if (!files?.hasReply(assertDefined(caller.callId, "the call ID of a change")))
      throw new StatusError("BADSESSION");
    return await action(files, caller, this.file.ino);
  }
}

/** Returns the results of the whole COMPOUND, or undefined unless it is known to have succeeded. */
export async function replayChange(
  { server, call, args, requestId }: CompoundContext,
  sequence: Args<"sequence">,
): Promise<OperationResult[] | undefined> {
  const operations = args.operations.slice(1);
  if (!REPLAYABLE.test(operations.map(({ type }) => type).join(" "))) return undefined;
  const context = new ReplayContext(server, call, args);
  context.requestId = requestId;
  const slot = { targetHighestSlot: sequence.highestSlot, flags: 0, ...sequence };
  const results: OperationResult[] = [{ type: "sequence", status: "OK", value: slot }];
  try {
    for (const { type, args } of operations) {
      context.position = results.length;
      const value = await IMPLEMENTATIONS[type as keyof typeof IMPLEMENTATIONS](
        context,
        args as never,
      );
      results.push({ type, status: "OK", value });
    }
    return results;
  } catch {
    // A lasting error recurs, and is reported, when the client repeats the change in a new session.
    return undefined;
  }
}
