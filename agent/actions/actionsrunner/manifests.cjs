// Setup actions read their lists of versions from api.github.com. That host refuses the job's token, and allows an
// address 60 anonymous requests an hour. This sends those reads to raw.githubusercontent.com, which is outside that
// limit, and uses the API only if that host fails. A request with another token than the job's stays as it is.
{
  const https = require("https");
  const { PassThrough } = require("stream");
  const { request } = https;
  const jobToken = process.env.ACTIONS_RUNTIME_TOKEN;
  const rawHost = "raw.githubusercontent.com";
  const manifest = "versions-manifest.json";
  const responseTimeout = 10000;

  // Returns the path on rawHost of the file that a request of @actions/http-client is for.
  const fileOf = (options) => {
    if (options?.host !== "api.github.com" || options.method !== "GET") return null;
    const { authorization, accept = "", "user-agent": client = "" } = options.headers ?? {};
    const anonymous = !authorization || (jobToken && String(authorization).includes(jobToken));
    if (!anonymous) return null;
    // getManifestFromRepo of @actions/tool-cache lists a tree only to find the manifest's URL.
    const tree = /^\/repos\/([^/]+\/[^/]+)\/git\/trees\/([^?]+)$/.exec(options.path);
    if (tree && /^tool-cache\b/.test(client)) return { path: `/${tree[1]}/${tree[2]}/${manifest}`, listed: true };
    const file = /^\/repos\/([^/]+\/[^/]+)\/contents\/([^?]+\.json)(?:\?ref=([^&]+))?$/.exec(options.path);
    if (file && /^application\/vnd\.github(\.\w+)?\.raw\b/.test(accept)) return { path: `/${file[1]}/${file[3] ?? "HEAD"}/${file[2]}` };
    return null;
  };

  const listing = (path) => {
    const response = Object.assign(new PassThrough(), { statusCode: 200, headers: { "content-type": "application/json" } });
    response.end(JSON.stringify({ tree: [{ path: manifest, url: `https://${rawHost}${path}` }] }));
    return response;
  };

  https.request = function (...args) {
    const [options, respond] = args;
    const file = typeof respond === "function" && fileOf(options);
    if (!file) return request.apply(this, args);

    const headers = { "user-agent": options.headers["user-agent"] ?? "slipway" };
    const raw = request({ ...options, host: rawHost, path: file.path, method: file.listed ? "HEAD" : "GET", headers });
    const timer = setTimeout(() => raw.emit("error", new Error(`${rawHost} does not respond`)), responseTimeout).unref();
    const emit = raw.emit.bind(raw);
    let source; // of the response, once that is decided
    const useAPI = () => {
      source = "api";
      raw.destroy();
      const original = request(options, respond).on("error", (error) => emit("error", error));
      original.setTimeout(raw.timeout ?? 0, () => original.destroy(new Error(`Request timeout: ${options.path}`))).end();
    };
    raw.emit = (event, ...values) => {
      if (source === "raw" || (event !== "error" && event !== "response")) return emit(event, ...values);
      if (source === "api") return true;
      clearTimeout(timer);
      const [response] = values;
      if (event === "error" || response.statusCode !== 200) {
        useAPI();
        return true;
      }
      source = "raw";
      if (file.listed) response.resume();
      respond(file.listed ? listing(file.path) : response);
      return true;
    };
    return raw;
  };
  require("module").syncBuiltinESMExports?.();
}
