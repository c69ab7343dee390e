# The stages of .ci/run. A stage is a function named stage_NAME, which receives the arguments of a
# batch of its suites (test/ci/suites.ts) and ends at its first failed command. It installs what it
# needs, depends on no stage but the build, and may be called several times in a run.
source .ci/install.sh

# run_tests SCRIPT ARGUMENT...: runs one of the npm scripts that start Vitest.
run_tests() {
  # An empty report counts as a failure, in case Vitest exits without writing one.
  touch "$REPORT"
  $IS_FULL || export KELP_PROPERTY_SEED=20001
  npm run "$1" -- --outputFile="$REPORT" "${@:2}"
}

stage_build() {
  npm run build
}

stage_lint() {
  npx biome check
  npm run typecheck
}

stage_generated() {
  local status=0
  npm run kernels -- --check || status=1
  # Other stages count these tests, so they write no report here.
  npx vitest run --reporter=default test/docs.slow.test.ts || status=1
  npx vitest run --reporter=default test/admin/api/server.cluster -t admin-api.yaml || status=1
  return "$status"
}

stage_workflows() {
  micromamba create --yes --quiet -p "$SCRATCH/actionlint" -c conda-forge actionlint=1.7.12
  "$SCRATCH/actionlint/bin/actionlint" .github/workflows/*.yml
}

stage_unit() {
  run_tests test
}

stage_slow() {
  run_tests test:slow
}

stage_property() {
  run_tests test:property "$@"
}

stage_critical() {
  stage_cluster "$@"
}

stage_simulations() {
  # A simulation uses one core. xargs fails if any of them does.
  printf '%s\n' "$@" | xargs --max-lines=1 --max-procs="$(nproc)" node build/test/sim/main.js
}

stage_journey() {
  stage_browser "$@"
}

stage_cluster() {
  install_debian_packages system
  run_tests test:cluster "$@"
}

stage_long() {
  stage_cluster "$@"
}

stage_drills() {
  stage_cluster "$@"
}

stage_year() {
  run_tests test:cluster "$@"
}

stage_story() {
  install_debian_packages system linux-guest story s3-clients nbd-clients
  run_tests test:interop "$@"
}

stage_devices() {
  stage_story "$@"
}

stage_upgrade() {
  stage_story "$@"
}

stage_zookeeper() {
  install_debian_packages system zookeeper zookeeper-clients
  install_zookeeper_clients
  run_tests test:interop "$@"
}

stage_cloud() {
  install_debian_packages system linux-guest openstack swift containers s3-clients nbd-clients
  install_kubernetes_tools
  run_tests test:interop "$@"
}

stage_packages() {
  stage_cloud "$@"
}

stage_arm64() {
  install_debian_packages system arm64
  unpack_arm64_node
  run_tests test:interop "$@"
}

stage_nodes() {
  install_debian_packages story
  stage_cloud "$@"
}

stage_cinder() {
  install_debian_packages system linux-guest openstack nbd-clients cinder
  install_openstack_release
  run_tests test:interop "$@"
}

stage_nova() {
  install_debian_packages system linux-guest vm nbd-clients openstack nova
  unpack_guest_kernel
  run_tests test:interop "$@"
}

stage_vm() {
  install_debian_packages system linux-guest vm nbd-clients
  unpack_guest_kernel
  run_tests test:interop "$@"
}

# These tests limit the duration of a failover, so they must not share the cores with other guests.
stage_locks() {
  install_debian_packages system linux-guest vm nbd-clients
  run_tests test:interop "$@" --no-file-parallelism
}

stage_failover() {
  stage_locks "$@"
}

stage_interop() {
  install_debian_packages system zookeeper tools swift s3-clients nbd-clients pgbench
  if [[ $* == *minio* ]]; then install_minio; fi
  run_tests test:interop "$@"
}

stage_applications() {
  install_debian_packages system applications
  install_applications
  run_tests test:interop "$@"
}

stage_java() {
  install_debian_packages system java
  install_java_libraries
  run_tests test:interop "$@"
}

stage_benchmarks() {
  install_debian_packages system zookeeper tools swift s3-clients nbd-clients disk-model
  if [[ $* == *bench/hosts* ]]; then install_minio; fi
  run_tests test:interop "$@"
}

stage_browser() {
  install_debian_packages browser
  run_tests test:browser "$@"
}

stage_mutants() {
  install_debian_packages system
  npm run mutants -- "$@"
}

stage_fuzz() {
  npm run fuzz -- --out .ci/out "$@"
}

stage_damage() {
  npm run damage -- "$@"
}

stage_power() {
  # The campaign skips itself without root.
  if [[ $(id -u) == 0 ]]; then install_debian_packages system power; fi
  npm run power -- "$@"
}

stage_soak() {
  # The campaign skips itself without root.
  if [[ $(id -u) == 0 ]]; then install_debian_packages system soak; fi
  npm run soak -- "$@"
}

stage_chaos() {
  install_debian_packages system
  npm run chaos -- --out .ci/out "$@"
}
