// CommonJS entry point of `kelp-storage/testing`. The library uses top-level await, so it cannot be
// loaded with require().
exports.startCluster = async (options) => {
  const { startCluster } = await import("../../dist/agent/testing/index.js");
  return startCluster(options);
};
