/** Compares the schemes on the scenario that it receives. The page terminates it to cancel. */
import { compareSchemes } from "../../../bench/placement/compare.ts";
import type { WhatIf } from "../../../bench/placement/what-if.ts";

addEventListener("message", ({ data }: MessageEvent<WhatIf>) => {
  for (const update of compareSchemes(data, () => performance.now())) postMessage(update);
});
