# The stages of .ci/run. A stage is a function named stage_NAME, and ends at its first failed
# command. It installs what it needs, and depends on no stage but the build.
source .ci/install.sh

GATE=(lint generated unit simulations)
STAGES=("${GATE[@]}" cluster long story zookeeper cloud vm locks interop benchmarks browser mutants fuzz damage chaos)
# These run only with "full", or if they are named.
SLOW_STAGES=(story)
# These test files, without their suffix, also run only with "full", or if their stage is named.
SLOW_TESTS=(
  agent/host/{multi-host,witness}.cluster
  cli/commands/{auth/cluster-key,cluster/recover,cluster/up-tls,dry-run,osd/osd-corrupt}.cluster
  {monitor/process/membership,monitor/process/standalone,osd/reclaim}.cluster
  sim/{cluster/cluster,fs/file-systems,gateway/gateway,main,sites/sites,volumes/volumes}.long
  {agent/host/services,cli/commands/operators,controller/daemon/controller-process}.interop
  interop/{openstack/openstack,prometheus/prometheus,s3/guides}.interop
  interop/vm/{csi,iscsi-failover,iscsi-map}.interop
  csi/controller.cluster
  deploy/{csi,kubernetes}.interop
  interop/openstack/{cinder,cinder-attach}.interop
  dashboard/{buckets,placement}.browser
)

# These limits end a sampled run that hangs. CONTRIBUTING.md has the times that a run should take.
MAX_STAGE_SECONDS=$((30 * 60))
MAX_RUN_SECONDS=$((87 * 60))

# sampled SAMPLE [FULL]: prints the arguments for a sampled run, or those for .ci/run full.
sampled() {
  if $IS_FULL; then echo "${2:-}"; else echo "$1"; fi
}

# run_tests SCRIPT ARGUMENT...: runs one of the npm scripts that start Vitest.
run_tests() {
  local report=.ci/out/$STAGE.vitest.json
  # An empty report counts as a failure, in case Vitest exits without writing one.
  touch "$report"
  KELP_PROPERTY_SEED=$(sampled 20001) npm run "$1" -- --outputFile="$report" "${@:2}"
}

# Prints the test files of the current stage. Every file belongs to at most one stage.
list_test_files() {
  local name owner
  for name in $(cd test && find -- * -name '*.test.ts' | sed 's/\.test\.ts$//'); do
    case $name in
      *.cluster) owner=cluster ;;
      *.long | *.prop | *.crash) owner=long ;;
      interop/zookeeper/*.interop) owner=zookeeper ;;
      interop/openstack/*.interop | deploy/*.interop) owner=cloud ;;
      interop/vm/libvirt.interop) owner=$(sampled none vm) ;;
      interop/vm/nfs-locks.interop | interop/vm/iscsi-failover.interop) owner=locks ;;
      interop/vm/*.interop) owner=vm ;;
      campaigns/story/*.interop) owner=story ;;
      bench/smoke.interop) owner=benchmarks ;;
      *.interop) owner=interop ;;
      *.browser) owner=browser ;;
      *) owner=none ;;
    esac
    if $IS_DEFAULT_RUN && [[ " ${SLOW_TESTS[*]} " == *" $name "* ]]; then owner=none; fi
    if [[ $owner == "$STAGE" ]]; then echo "test/$name.test.ts"; fi
  done
}

run_interop_tests() {
  run_tests test:interop $(list_test_files) "$@"
}

stage_build() {
  if cmp --silent package-lock.json node_modules/.installed-lock.json; then
    npm run build
  else
    npm ci
    cp package-lock.json node_modules/.installed-lock.json
  fi
  node deploy/build/main.mjs modules
}

stage_lint() {
  npx biome check
  npm run typecheck
}

stage_generated() {
  local status=0
  npm run kernels -- --check || status=1
  # Other stages count these tests, so they write no report here.
  npx vitest run --reporter=default test/docs.test.ts || status=1
  npx vitest run --reporter=default test/admin/server.cluster -t admin-api.yaml || status=1
  return "$status"
}

stage_unit() {
  run_tests test
}

stage_simulations() {
  # A simulation uses one core. xargs fails if any of them does. The long stage runs lower seeds.
  xargs --max-lines=1 --max-procs="$(nproc)" node build/test/sim/main.js <<EOF
--scenario cluster --seed 13 --seeds $(sampled 5 200)
--scenario splits --seed 13 --seeds $(sampled 4 100)
--scenario erasure --seed 1 --seeds $(sampled 1 100)
--scenario erasure-memory --seed 1 --seeds $(sampled 10 1000)
--scenario gateway-memory --seed 101 --seeds $(sampled 2 100)
--scenario gateway-access --seed 1 --seeds $(sampled 4 100)
--scenario sites --seed 101 --seeds $(sampled 5 500)
--scenario sites-plain --seed 101 --seeds $(sampled 2 200)
--scenario volumes-memory --seed 101 --seeds $(sampled 4 100)
--scenario fs-memory --seed 101 --seeds $(sampled 4 100)
--scenario fs-locks --seed 101 --seeds $(sampled 8 500)
EOF
}

stage_cluster() {
  install_debian_packages system
  run_tests test:cluster $(list_test_files)
}

stage_long() {
  install_debian_packages system
  run_tests test:cluster $(list_test_files)
}

stage_story() {
  install_debian_packages system linux-guest story s3-clients nbd-clients
  run_interop_tests
}

stage_zookeeper() {
  install_debian_packages system zookeeper zookeeper-clients
  install_zookeeper_clients
  run_interop_tests
}

stage_cloud() {
  install_debian_packages system linux-guest openstack swift containers s3-clients nbd-clients
  install_kubernetes_tools
  run_interop_tests
}

stage_vm() {
  install_debian_packages system linux-guest vm nbd-clients
  unpack_guest_kernel
  run_interop_tests
}

# These tests limit the duration of a failover, so they must not share the cores with other guests.
stage_locks() {
  install_debian_packages system linux-guest vm nbd-clients
  run_interop_tests --no-file-parallelism
}

stage_interop() {
  install_debian_packages system zookeeper tools swift s3-clients nbd-clients
  install_minio
  run_interop_tests
}

stage_benchmarks() {
  install_debian_packages system zookeeper tools swift s3-clients nbd-clients
  run_interop_tests -t "$(sampled "bench '(s3|store|placement)'|npm run bench|unique" .)"
}

stage_browser() {
  install_debian_packages browser
  run_tests test:browser $(list_test_files)
}

stage_mutants() {
  install_debian_packages system
  npm run mutants -- $(sampled "--sample 30")
}

stage_fuzz() {
  npm run fuzz -- --out .ci/out $(sampled "--requests 12000 --seed 1" "--minutes 10")
}

stage_damage() {
  npm run damage -- $(sampled "--faults 12 --clusters 2")
}

stage_chaos() {
  install_debian_packages system
  npm run chaos -- --out .ci/out $(sampled "--minutes 1 --seed 1" "--minutes 10")
}
