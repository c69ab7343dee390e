/** Simulates one pool of the live cluster, and follows changes of its map. */
import { Shuffle } from "lucide";
import { useMemo } from "preact/hooks";
import type { PlacementView } from "../../../admin/view/schemas.ts";
import { type Cluster, createCluster, requireDevices } from "../../../bench/placement/cluster.ts";
import { catchCrushError } from "../../../bench/placement/scheme.ts";
import { requireSupportedSize } from "../../../bench/placement/what-if.ts";
import { formatQuantity } from "../../../cluster/base/format.ts";
import { decodeBinary } from "../../../crush/format/binary.ts";
import { CrushError } from "../../../crush/map/error.ts";
import { chooseArgsFor, DEFAULT_CHOOSE_ARGS } from "../../../crush/map/types.ts";
import { describeError, request } from "../../client/api.ts";
import { live } from "../../client/live.ts";
import { linkTo } from "../../client/route.ts";
import { useStore } from "../../client/store.ts";
import { useQuery } from "../../client/use-query.ts";
import { useInput } from "../../ui/controls.tsx";
import { Card, Empty, Loaded } from "../../ui/layout.tsx";
import { Simulation } from "./simulation.tsx";

type LivePool = PlacementView["pools"][number];

export function LiveCluster() {
  const epoch = useStore(live.status)?.epoch;
  const query = useQuery("placement", () => request<PlacementView>("GET", "/placement"), epoch);
  return <Loaded query={query}>{(view) => <PoolChooser view={view} />}</Loaded>;
}

function PoolChooser({ view }: { view: PlacementView }) {
  const choice = useInput();
  const [largest] = view.pools.toSorted((left, right) => right.pgNum - left.pgNum);
  const pool = view.pools.find((each) => `${each.pool}` === choice.value) ?? largest;
  if (pool === undefined) return <Unavailable reason="The cluster has no pools." />;
  return (
    <>
      <div class="row placement-pool">
        <label class="row">
          <strong>Pool</strong>
          <select value={pool.pool} onInput={choice.onInput}>
            {view.pools.map((each) => (
              <option key={each.pool} value={each.pool}>
                {each.name}
              </option>
            ))}
          </select>
        </label>
        <span class="muted">
          {formatQuantity(pool.pgNum, "PG")} with {formatQuantity(pool.size, "replica")}, on the
          current CRUSH map and reweights. Down OSDs count as up, and existing upmaps are ignored.
        </span>
      </div>
      <PoolSimulation view={view} pool={pool} />
    </>
  );
}

function PoolSimulation({ view, pool }: { view: PlacementView; pool: LivePool }) {
  // Depend on the view's contents instead of its identity, because most epochs do not change them.
  const cluster = useMemo(
    () => catchCrushError(() => toCluster(view, pool)),
    [view.crush, view.reweights.join(), pool.pool, pool.size, pool.ruleId],
  );
  if (cluster instanceof CrushError) return <Unavailable reason={describeError(cluster)} />;
  return <Simulation cluster={cluster} poolId={pool.pool} pgCount={pool.pgNum} />;
}

function toCluster({ crush, reweights }: PlacementView, { pool, size, ruleId }: LivePool): Cluster {
  if (ruleId === undefined) throw new CrushError("UNKNOWN", "no CRUSH rule matches this pool");
  const map = decodeBinary(Uint8Array.from(atob(crush), (character) => character.charCodeAt(0)));
  // The schemes read only the default choose_args, so the pool's own take their place.
  const args = chooseArgsFor(map, pool);
  const chooseArgs = new Map(args && [[DEFAULT_CHOOSE_ARGS, args]]);
  const weights = Uint32Array.from(reweights.slice(0, map.maxDevices));
  const cluster = createCluster({ ...map, chooseArgs }, { ruleId, replicas: size }, weights);
  return requireSupportedSize(requireDevices(cluster));
}

function Unavailable({ reason }: { reason: string }) {
  const link = (
    <a class="button" href={linkTo("placement", "made-up")}>
      Use a made-up cluster
    </a>
  );
  return (
    <Card>
      <Empty icon={Shuffle} title="Nothing to simulate" description={reason} actions={link} />
    </Card>
  );
}
