# The stages of .ci/run. A stage is a function named stage_NAME, which receives the arguments of
# its suites (test/ci/suites.ts) and ends at its first failed command. It installs what it
# needs, depends on no stage but the build, and may be called several times in a run.
source .ci/install.sh

# with_report COMMAND...: runs a command that passes its arguments to Vitest.
with_report() {
  # An empty report counts as a failure, in case Vitest exits without writing one.
  touch "$REPORT"
  $IS_FULL || export KELP_PROPERTY_SEED=20001
  "$@" --outputFile="$REPORT"
}

run_tests() {
  with_report npx vitest run "$@"
}

stage_build() {
  npm run build
}

stage_lint() {
  npx biome check
  npm run typecheck
  npm run kernels -- --check
}

stage_workflows() {
  micromamba create --yes --quiet -p "$SCRATCH/actionlint" -c conda-forge actionlint=1.7.12
  "$SCRATCH/actionlint/bin/actionlint" .github/workflows/*.yml
}

stage_unit() {
  with_report npm test --
}

stage_slow() {
  run_tests "$@"
}

stage_simulations() {
  # A simulation uses one core. xargs fails if any of them does.
  printf '%s\n' "$@" | xargs --max-lines=1 --max-procs="$(nproc)" node build/test/sim/main.js
}

stage_journey() {
  stage_browser "$@"
}

stage_process() {
  install_debian_packages system
  run_tests "$@"
}

stage_long() {
  stage_process "$@"
}

stage_drills() {
  stage_process "$@"
}

stage_year() {
  stage_simulations "$@"
}

stage_clients() {
  install_debian_packages system zookeeper s3-clients
  run_tests "$@"
}

stage_story() {
  install_debian_packages system linux-guest story s3-clients nbd-clients
  run_tests "$@"
}

stage_devices() {
  stage_story "$@"
}

stage_ansible() {
  install_debian_packages ssh
  install_ansible
  stage_story "$@"
}

stage_growth() {
  stage_story "$@"
}

stage_manual() {
  stage_story "$@"
}

stage_upgrade() {
  stage_story "$@"
}

stage_zookeeper() {
  install_debian_packages system zookeeper zookeeper-clients java
  install_zookeeper_clients
  install_java_libraries zookeeper
  run_tests "$@"
}

stage_cloud() {
  install_debian_packages system linux-guest openstack swift containers s3-clients nbd-clients
  install_kubernetes_tools
  run_tests "$@"
}

stage_packages() {
  stage_cloud "$@"
}

stage_arm64() {
  install_debian_packages system arm64
  unpack_arm64_node
  run_tests "$@"
}

stage_nodes() {
  install_debian_packages story
  stage_cloud "$@"
}

stage_cinder() {
  install_debian_packages system linux-guest openstack nbd-clients cinder
  install_openstack_release
  run_tests "$@"
}

stage_nova() {
  install_debian_packages system linux-guest vm nbd-clients openstack nova
  unpack_guest_kernel
  run_tests "$@"
}

stage_vm() {
  install_debian_packages system linux-guest vm nbd-clients
  unpack_guest_kernel
  run_tests "$@"
}

# These tests limit the duration of a failover, so they must not share the cores with other guests.
stage_locks() {
  install_debian_packages system linux-guest vm nbd-clients
  run_tests "$@" --no-file-parallelism
}

stage_failover() {
  stage_locks "$@"
}

stage_interop() {
  install_debian_packages system zookeeper java tools swift s3-clients nbd-clients
  install_java_libraries zookeeper
  if [[ $* == *minio* ]]; then install_minio; fi
  run_tests "$@"
}

stage_applications() {
  install_debian_packages system applications
  install_applications
  run_tests "$@"
}

stage_java() {
  install_debian_packages system java
  install_java_libraries hadoop sdk
  run_tests "$@"
}

stage_zktests() {
  install_debian_packages system java
  install_java_libraries curator
  run_tests "$@"
}

stage_curator() {
  stage_zktests "$@"
}

stage_kafka() {
  install_debian_packages system java
  install_java_libraries kafka
  run_tests "$@"
}

stage_miniogo() {
  install_minio_go_tests
  run_tests "$@"
}

stage_explore() {
  install_debian_packages system
  install_explored_programs
  run_tests "$@"
}

stage_readers() {
  install_backup_reader
  run_tests "$@"
}

stage_benchmarks() {
  install_debian_packages system zookeeper tools swift s3-clients nbd-clients disk-model
  if [[ $* == *bench/hosts* ]]; then install_minio; fi
  run_tests "$@"
}

stage_browser() {
  install_debian_packages browser
  run_tests "$@"
}

stage_site() {
  stage_browser "$@"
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
