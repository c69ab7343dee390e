import { beforeEach, expect, test } from "vitest";
import { readInheritedPool } from "../../../admin/files/fs-pools.ts";
import { requirePool } from "../../../cli/commands/pool/pool-list.ts";
import { withContext } from "../../../cli/connect/controller.ts";
import { parseProfile } from "../../../cluster/erasure/profile.ts";
import { KelpCluster } from "../../cli/kelp-cluster.ts";

const kelp = KelpCluster.use(beforeEach, { osds: 6 });

const idOf = (name: string) => requirePool(kelp.map, name).pool;
const apply = (layout: string) =>
  kelp.changeMap({ type: "planApply", erasure: parseProfile(layout), sources: [], confirm: true });

test.each([
  ["2+2", "files.2-2"],
  ["replicas", "filesystems"],
])(
  "a copy inherits its source's pool until a plan for %s closes that, and then gets %s",
  async (layout, target) => {
    await kelp.out("pool", "create", "filesystems", "8");
    await apply("4+2");
    const source = { dataPool: idOf("filesystems"), bulkPool: idOf("files.4-2") };
    const readPool = () => withContext({}, (context) => readInheritedPool(context, source));
    await apply(layout);
    expect(await readPool()).toBe("files.4-2");
    await kelp.changeMap({ type: "planClosePool", pool: source.bulkPool });
    expect(await readPool()).toBe(target);
  },
);
