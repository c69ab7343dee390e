/**
 * The routes that show what uses the disk space. `GET /space` returns a breakdown that is cheap to
 * compute. `GET /space/scan` runs a scan, which lasts as long as its response and keeps no state.
 */
import { PromiseCache } from "../../cluster/base/cache.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import { runOperation } from "../core/operation.ts";
import { applyPlan, getPlanProgress, pausePlan } from "../plan/operations.ts";
import { getSpace, type SpaceAccount } from "../space/account.ts";
import { scanSpace } from "../space/scan.ts";
import { getSurvey } from "../space/survey.ts";
import { json } from "../view/json-schema.ts";
import { toErrorResponse } from "./errors.ts";
import { formatEvent, startEventStream } from "./live-feed.ts";
import { abortOnClose, defineRoute, describeOperation, limitOperations, serve } from "./routing.ts";

const ACCOUNT_CACHE = { ttlMs: 10_000, maxSize: 1 };
const MAX_SCANS = 8;
const PROGRESS_INTERVAL_MS = 500;

const DESCRIPTION =
  "Sends `progress` events with a `fraction`, and then a `result` (as `subjects` in /v1/space) or an `error`. Disconnect to cancel the scan.";

export function createSpaceRoutes() {
  const accounts = new PromiseCache<SpaceAccount>(realClock, ACCOUNT_CACHE);
  const limitScan = limitOperations(MAX_SCANS);
  return {
    // All callers share one cached result, so the key is constant.
    "GET /space": serve(getSpace, { respond: (run) => accounts.get("", run) }),
    "GET /space/survey": serve(getSurvey),
    "GET /plan": serve(getPlanProgress),
    "POST /plan": serve(applyPlan),
    "POST /plan/pause": serve(pausePlan),
    "GET /space/scan": defineRoute({
      ...describeOperation(scanSpace),
      openApi: { description: DESCRIPTION },
      config: { audience: "user", allowsReadOnly: false },
      options: { exposeHeadRoute: false },
      output: json.raw<void>({ content: { "text/event-stream": { schema: json.string() } } }),
      async handle(input, { request, reply, contextOf }) {
        const state = { fraction: 0 };
        const context = contextOf(request, abortOnClose(reply)).withProgress(state);
        // Start the stream only with its first event, so that an early error has its HTTP status.
        const send = (topic: string, value: object): void => {
          const response = reply.sent ? reply.raw : startEventStream(reply);
          response.write(formatEvent(topic, value));
        };
        const sendProgress = (): void => {
          if (!reply.raw.writableNeedDrain) send("progress", state);
        };
        const timer = setInterval(sendProgress, PROGRESS_INTERVAL_MS);
        try {
          const scan = () => runOperation(context, scanSpace, input);
          const result = await limitScan(scan, context.caller.userId ?? "");
          send("result", result);
        } catch (error) {
          if (!reply.sent) throw error;
          send("error", toErrorResponse(error as Error));
        } finally {
          clearInterval(timer);
        }
        reply.raw.end();
      },
    }),
  };
}
