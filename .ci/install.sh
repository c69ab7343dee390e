# Installs what the stages need. Everything but Debian packages goes into $SCRATCH, which .ci/run
# removes when it exits. Later steps of a run reuse it.

# Stages run in the background, where sudo cannot ask for a password.
as_root() {
  if [[ $(id -u) == 0 ]]; then "$@"; else sudo --non-interactive "$@"; fi
}

# Installs packages without starting their services or creating PostgreSQL's default cluster, which
# would take port 5432 at the next boot. Runs in a subshell, whose exit removes both settings again.
install_without_services() (
  created=()
  trap 'as_root rm -f "${created[@]}"' EXIT
  create_temporarily() {
    [[ -e $1 ]] && return
    created+=("$1")
    as_root install -D --mode=755 /dev/null "$1"
    printf '%b\n' "$2" | as_root tee "$1" >/dev/null
  }
  create_temporarily /usr/sbin/policy-rc.d '#!/bin/sh\nexit 101'
  create_temporarily /etc/postgresql-common/createcluster.d/kelp-ci.conf 'create_main_cluster = off'
  as_root env DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends "$@"
)

update_package_lists() {
  [[ -e $SCRATCH/apt-updated ]] || as_root apt-get update
  touch "$SCRATCH/apt-updated"
}

# install_debian_packages GROUP...: installs the missing packages of groups in .ci/debian-packages.
install_debian_packages() {
  local group package packages='' missing=()
  for group; do
    packages+=" $(sed --quiet "/^\[$group\]/,/^\[/p" .ci/debian-packages | grep '^[a-z]')"
  done
  for package in $packages; do
    # dpkg-query fails for an unknown package and prints another status for a removed one.
    dpkg-query --show --showformat='${db:Status-Status}\n' "$package" 2>/dev/null |
      grep --quiet --line-regexp installed || missing+=("$package")
  done
  if [[ ${#missing[@]} -gt 0 ]]; then
    echo "installing ${missing[*]}"
    update_package_lists
    install_without_services "${missing[@]}"
  fi
}

# ZooKeeper clients for the interop tests. They are not project dependencies (one compiles C), so
# they are installed outside the checkout.
install_zookeeper_clients() {
  export KELP_ZOOKEEPER_CLIENTS=$SCRATCH/zookeeper-clients
  [[ -d $KELP_ZOOKEEPER_CLIENTS/node_modules/zookeeper ]] && return
  mkdir -p "$KELP_ZOOKEEPER_CLIENTS"
  npm install --prefix "$KELP_ZOOKEEPER_CLIENTS" --no-audit --no-fund \
    node-zookeeper-client@1.1.3 zookeeper@7.4.2
}

# Kubernetes and Helm for test/deploy. Debian does not package them.
install_kubernetes_tools() {
  export KELP_CONDA_TOOLS=$SCRATCH/kubernetes
  [[ -x $KELP_CONDA_TOOLS/bin/helm ]] && return
  micromamba create --yes --quiet -p "$KELP_CONDA_TOOLS" -c conda-forge \
    kubernetes-{server,node,client}=1.34.3 kubernetes-helm=4.2.0 etcd=3.4.16 coredns=1.8.4
}

# The MinIO server and mc, for test/interop/s3/minio.interop.test.ts and the benchmarks.
install_minio() {
  export KELP_CONDA_TOOLS=$SCRATCH/minio
  micromamba create --yes --quiet -p "$KELP_CONDA_TOOLS" -c conda-forge \
    minio-server=2025.01.20.14.49.07 minio-client=2025.08.13.08.35.41
}

# The functional tests that ship in minio-go's module, for test/interop/minio-go.
install_minio_go_tests() {
  local module=github.com/minio/minio-go/v7@v7.4.1 source
  export KELP_MINIO_GO_TESTS=$SCRATCH/minio-go-tests
  go mod download "$module"
  source=$(go list -m -f '{{.Dir}}' "$module")
  go build -C "$source" -o "$KELP_MINIO_GO_TESTS" functional_tests.go
}

# The programs of test/interop/applications that Debian does not package.
install_applications() {
  export KELP_CONDA_TOOLS=$SCRATCH/applications
  [[ -x $KELP_CONDA_TOOLS/bin/tofu ]] && return
  micromamba create --yes --quiet -p "$KELP_CONDA_TOOLS" -c conda-forge \
    opentofu=1.11.5 terraform-provider-aws=6.46.0 minio-client=2025.08.13.08.35.41 \
    bun=1.3.11 litestream=0.5.10 python=3.12 deltalake=1.5.0 polars=1.44.2
}

# install_java_libraries PROJECT...: downloads class paths of test/interop/java.
install_java_libraries() {
  local project
  export KELP_JAVA_LIBRARIES=$SCRATCH/java
  for project; do
    mvn --batch-mode --quiet --file "test/interop/java/$project/pom.xml" \
      org.apache.maven.plugins:maven-dependency-plugin:2.8:copy-dependencies \
      -Dmaven.repo.local="$SCRATCH/maven" -Dmdep.stripVersion \
      -DoutputDirectory="$KELP_JAVA_LIBRARIES/$project"
  done
}

# A recent OpenStack release, for test/interop/openstack/release.ts.
install_openstack_release() {
  export KELP_OPENSTACK_VENV=$SCRATCH/openstack
  [[ -x $KELP_OPENSTACK_VENV/bin/tempest ]] && return
  /usr/bin/python3 -m venv "$KELP_OPENSTACK_VENV"
  "$KELP_OPENSTACK_VENV/bin/pip" install --quiet cinder==29.0.0 os-brick==7.3.0 tempest==47.0.0 \
    glance==33.0.0 'glance-store[swift,s3]==5.7.0' gunicorn==27.0.1
}

# For test/campaigns/story/ansible.interop.test.ts.
install_ansible() {
  export KELP_ANSIBLE_VENV=$SCRATCH/ansible
  python3 -m venv "$KELP_ANSIBLE_VENV"
  "$KELP_ANSIBLE_VENV/bin/pip" install --quiet ansible-core==2.22.1
}

# A recent Node for arm64 with its libraries. Debian 12 and 13 have older versions.
unpack_arm64_node() {
  local mirror
  export KELP_ARM64_ROOT=$SCRATCH/arm64
  update_package_lists
  mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed --quiet 1p)
  mmdebstrap --variant=extract --architectures=arm64 --include=nodejs,dash,coreutils \
    --aptopt="$(apt-config dump Acquire)" forky "$KELP_ARM64_ROOT" "$mirror"
}

# The kernel of the guests in test/interop/vm. It is only unpacked, because installing it would run
# the initramfs and boot loader hooks of this machine.
unpack_guest_kernel() {
  local package
  export KELP_GUEST_KERNEL=$SCRATCH/kernel
  [[ -d $KELP_GUEST_KERNEL ]] && return
  # The package's name contains its version, and mirrors drop superseded versions.
  update_package_lists
  package=$(apt-cache depends linux-image-cloud-amd64 | awk '/Depends: linux-image/ { print $2 }')
  (cd "$SCRATCH" && apt-get download "$package")
  dpkg --extract "$SCRATCH"/*.deb "$KELP_GUEST_KERNEL"
}

# The Python packages and the Go programs of test/interop/explore.
install_explored_programs() {
  export KELP_EXPLORE_TOOLS=$SCRATCH/explore
  python3 -m venv "$KELP_EXPLORE_TOOLS"
  "$KELP_EXPLORE_TOOLS/bin/pip" install --quiet boto3==1.45.16 pytest==9.2.0
  go build -C test/interop/explore -o "$KELP_EXPLORE_TOOLS/bin/" ./append ./checkpoint
}

# The Python package that test/campaigns/upgrade/read_backup.py needs.
install_backup_reader() {
  export KELP_READER_VENV=$SCRATCH/reader
  python3 -m venv "$KELP_READER_VENV"
  "$KELP_READER_VENV/bin/pip" install --quiet cryptography==51.0.1
}
