import { defineConfig } from "vite";

export default defineConfig({
  build: {
    outDir: "../dist/dashboard",
    emptyOutDir: true,
    // The content security policy does not allow data: URLs.
    assetsInlineLimit: 0,
    license: { fileName: "licenses.md" },
  },
  worker: { format: "es" },
});
