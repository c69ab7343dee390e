import { defineConfig } from "vite";

export default defineConfig({
  build: {
    outDir: "../dist/dashboard",
    emptyOutDir: true,
    // The content security policy does not allow data: URLs.
    assetsInlineLimit: 0,
    // For older browsers, light-dark() would be rewritten in a way that ignores the theme switch.
    cssTarget: ["chrome123", "firefox120", "safari17.5"],
    license: { fileName: "licenses.md" },
    rolldownOptions: { checks: { pluginTimings: false } },
  },
  worker: { format: "es" },
});
