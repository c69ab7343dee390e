import { useLocalCluster } from "../../harness/cluster/local-cluster.ts";
import { defineDrill } from "./intruder-drill.ts";

const remote = useLocalCluster("--single");
defineDrill(() => remote.info.s3, { riskCount: 0 });
