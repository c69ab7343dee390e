/** Prometheus HTTP service discovery (`http_sd_configs`). */
import { Type } from "typebox";
import { readLatestMap } from "../../cluster/coordination/map-reader.ts";
import { readMetricsTargets } from "../../cluster/coordination/metrics-targets.ts";
import type { RouteContext } from "./routing.ts";

const targetGroups = Type.Array(
  Type.Object({
    targets: Type.Array(Type.String({ description: "The host and port that serve /metrics." })),
    // The label is not named "kind", because several metrics have a label of that name.
    labels: Type.Object({ daemon: Type.String(), daemon_kind: Type.String(), host: Type.String() }),
  }),
);

export function addPrometheusRoutes({ app, context }: RouteContext): void {
  const schema = {
    summary: "List the metrics addresses of all daemons, for Prometheus service discovery",
    security: [{ prometheusToken: [] }],
    response: { 200: targetGroups },
  };
  app.get("/v1/prometheus/targets", { schema, config: { audience: "prometheus" } }, async () => {
    // On an error, Prometheus keeps its previous targets.
    context.requireQuorum();
    const { zookeeper } = context;
    const map = await readLatestMap(zookeeper);
    const targets = await readMetricsTargets(zookeeper, { map, ensemble: zookeeper.ensemble });
    return targets.map(({ address, name, kind, host }) => ({
      targets: [address],
      labels: { daemon: name, daemon_kind: kind, host },
    }));
  });
}
