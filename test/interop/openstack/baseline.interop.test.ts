/** Checks what Tempest passes on OpenStack Swift. This does not test Kelp, so it needs KELP_LONG=1. */
import { expect, onTestFinished, test } from "vitest";
import { SwiftCluster } from "../../../bench/load/swift-cluster.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { IS_LONG_RUN } from "../../sim/engine/seeds.ts";
import { Keystone, PASSWORD } from "./keystone.ts";
import { runTempest, TEMPEST_TEST_COUNT, TEMPEST_TIMEOUT_MS } from "./tempest.ts";

const OPTIONS = { skip: !IS_LONG_RUN, timeout: TEMPEST_TIMEOUT_MS };

test("OpenStack Swift passes all of Tempest except container sync", OPTIONS, async () => {
  const directory = temporaryDirectory();
  const keystone = await Keystone.start(directory);
  onTestFinished(() => keystone.daemon.kill());
  const swift = await SwiftCluster.start({
    crossdomain: {},
    bulk: {},
    tempurl: {},
    formpost: {},
    authtoken: {
      use: "egg:keystonemiddleware#auth_token",
      www_authenticate_uri: keystone.url,
      auth_url: keystone.url,
      auth_type: "password",
      username: "admin",
      password: PASSWORD,
      project_name: "admin",
      user_domain_id: "default",
      project_domain_id: "default",
      delay_auth_decision: true,
      cache: "swift.cache",
    },
    keystoneauth: { operator_roles: "member" },
    staticweb: {},
    copy: {},
    container_quotas: {},
    account_quotas: {},
    slo: {},
    dlo: {},
    versioned_writes: { allow_versioned_writes: true },
  });
  onTestFinished(() => swift.close());
  await keystone.addObjectStore(swift.origin);
  const { passed, failed, skipped } = await runTempest(keystone, swift.origin, directory);
  expect(failed).toEqual({});
  expect(Object.keys(skipped).toSorted()).toEqual([
    "ContainerSyncMiddlewareTest.test_container_synchronization",
    "ContainerSyncTest.test_container_synchronization",
  ]);
  expect(passed).toHaveLength(TEMPEST_TEST_COUNT - Object.keys(skipped).length);
});
