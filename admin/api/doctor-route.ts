import { diagnose } from "../doctor/diagnose.ts";
import { surveyCluster } from "../operations/doctor.ts";
import { type Diagnosis, diagnosisView } from "../view/diagnosis.ts";
import { addRoute, type RouteContext } from "./routing.ts";

const CACHE_MS = 5_000;

/** Requests share one run and its result, so that callers cannot keep the disks busy with probes. */
export function addDoctorRoute(routes: RouteContext): void {
  let shared: Promise<Diagnosis> | undefined;
  addRoute(routes, "GET /v1/diagnosis", surveyCluster, {
    output: diagnosisView,
    respond(run) {
      routes.context.requireQuorum();
      shared ??= run()
        .then((survey) => diagnose(survey, Date.now()))
        .finally(() => setTimeout(() => (shared = undefined), CACHE_MS).unref());
      return shared;
    },
  });
}
