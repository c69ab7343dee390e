/** The route table of the admin API. Each key is a method and a path below /v1. */
import { getCharts, getTop } from "../load/operations.ts";
import { createBucketRoutes, S3_ROUTES } from "./bucket-routes.ts";
import { CLUSTER_ROUTES } from "./cluster-routes.ts";
import type { AdminContext } from "./context.ts";
import { COORDINATOR_ROUTES } from "./coordinator-routes.ts";
import { createSnapshotRoutes } from "./fs-snapshot-routes.ts";
import { createHistoryRoutes } from "./history-routes.ts";
import { createEventsRoute } from "./live-feed.ts";
import {
  createDoctorRoute,
  createFileSystemRoutes,
  createVolumeRoutes,
  OPERATION_ROUTES,
  VOLUME_QUERY_ROUTES,
} from "./operation-routes.ts";
import { limitOperations, serve } from "./routing.ts";
import { SESSION_ROUTES } from "./session-routes.ts";
import { createSpaceRoutes } from "./space-routes.ts";

export type Routes = ReturnType<typeof createRoutes>;

/** Call it once per server: the routes hold state, such as concurrency limits and caches. */
export function createRoutes(context: AdminContext) {
  return {
    ...SESSION_ROUTES,
    ...OPERATION_ROUTES,
    ...VOLUME_QUERY_ROUTES,
    ...createVolumeRoutes(context),
    ...createFileSystemRoutes(context),
    ...createSnapshotRoutes(context),
    ...createHistoryRoutes(context),
    ...createSpaceRoutes(),
    "GET /load/top": serve(getTop, { respond: limitOperations() }),
    "GET /load/charts": serve(getCharts, { respond: limitOperations() }),
    "GET /diagnosis": createDoctorRoute(context),
    ...createBucketRoutes(),
    ...S3_ROUTES,
    ...CLUSTER_ROUTES,
    ...COORDINATOR_ROUTES,
    "GET /events": createEventsRoute(context),
  };
}
