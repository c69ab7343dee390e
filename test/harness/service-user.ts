/** Makes a process find the user kelp in /etc/passwd, without changing that file. */
export const SERVICE_UID = 901;
export const PASSWD = `root:x:0:0:::\nkelp:x:${SERVICE_UID}:${SERVICE_UID}:::\n`;

const PRELOAD = `
  import fs from "node:fs";
  import { syncBuiltinESMExports } from "node:module";
  const read = fs.readFileSync;
  fs.readFileSync = (path, options) =>
    path === "/etc/passwd" ? ${JSON.stringify(PASSWD)} : read(path, options);
  syncBuiltinESMExports();`;

export const SERVICE_USER_ENV = {
  NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(PRELOAD)}`,
};
