import { formatBytes, formatQuantity } from "../../../cluster/base/format.ts";
import { formatProfile } from "../../../cluster/erasure/profile.ts";
import { live } from "../../client/live.ts";
import { useStore } from "../../client/store.ts";
import { Stat } from "../../ui/layout.tsx";

export function UsableSpace() {
  const usable = useStore(live.status)?.usable;
  return (
    <Stat label="Usable free space" value={usable ? formatBytes(usable.bytes) : "…"}>
      {usable &&
        `With ${usable.erasure ? `erasure coding ${formatProfile(usable.erasure)}` : formatQuantity(usable.size, "replica")}`}
    </Stat>
  );
}
