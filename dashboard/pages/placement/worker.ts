/** Compares the schemes on the scenario that it receives. The page terminates it to cancel. */
import { compareSchemes } from "../../../cluster/placement-bench/compare.ts";
import type { WhatIf } from "../../../cluster/placement-bench/what-if.ts";

addEventListener("message", ({ data }: MessageEvent<WhatIf>) => {
  for (const update of compareSchemes(data, () => performance.now())) postMessage(update);
});
