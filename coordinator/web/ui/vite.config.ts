import { defineConfig } from "vite";

// `npm run dev` forwards API calls to a running coordinator and adds the CLI's token.
const token = process.env.SLIPWAY_TOKEN;
const coordinator = {
  target: process.env.SLIPWAY_URL ?? "http://127.0.0.1:7070",
  headers: token ? { Authorization: `Bearer ${token}` } : undefined,
};

export default defineConfig({
  resolve: { tsconfigPaths: true },
  build: {
    outDir: "../dist",
    emptyOutDir: true,
    target: ["chrome123", "firefox124", "safari17.5"],
    modulePreload: { polyfill: false },
    chunkSizeWarningLimit: 1000, // web_test.go checks the compressed size of the first load
    license: { fileName: "licenses.txt" },
    rolldownOptions: {
      checks: { moduleLevelDirective: false }, // "use client" concerns server rendering only
      // Libraries get a chunk of their own, so that a change of the UI leaves it untouched in git and in caches.
      // The Markdown parser stays out of it, because few pages need it.
      output: {
        codeSplitting: { groups: [{ name: "vendor", test: /node_modules.(?!markdown-it|entities|linkify-it|mdurl|punycode|uc\.micro)/ }] },
      },
    },
  },
  server: {
    proxy: {
      "/slipway.v1.": coordinator,
      "/auth/": coordinator,
      "/download/": coordinator,
      "/badges/": coordinator,
      "^/docs/.*\\.(md|json|png|svg)": coordinator,
      "/llms.txt": coordinator,
    },
  },
});
