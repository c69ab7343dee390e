import { afterAll, afterEach, beforeAll, describe } from "vitest";
import { checkNamespaceSupport } from "../harness/cluster/net-hosts.ts";
import { condaToolPath, interopTool } from "../harness/interop.ts";
import { useTemporaryDirectory } from "../harness/temporary-directory.ts";
import { Containers } from "./containers.ts";

export const TIMEOUT = { timeout: 1_200_000 };

const withPodman = interopTool({ command: "podman", debianPackage: "podman" });
export const withKubernetes = interopTool({
  command: condaToolPath("kubelet"),
  condaPackage: "kubernetes-node",
});

/** Declares a suite that builds the image, and passes it to `onBuilt` before the first test. */
export function describeWithImage(
  onBuilt: (containers: Containers) => void,
  body: (directory: string) => void,
): void {
  const skipReason = checkNamespaceSupport();
  describe.skipIf(skipReason !== undefined)(`containers (${skipReason ?? "as root"})`, () => {
    withPodman("the image", () => {
      const directory = useTemporaryDirectory((setUp) => beforeAll(setUp, TIMEOUT.timeout));
      let containers: Containers;
      beforeAll(async () => {
        containers = new Containers(directory);
        await containers.buildImage();
        onBuilt(containers);
      }, TIMEOUT.timeout);
      afterEach(() => containers.removeAll(), 120_000);
      afterAll(() => containers.close(), 120_000);
      body(directory);
    });
  });
}
