/** A client for the API of the CloudStack management server at KELP_CLOUDSTACK. */
import { expect } from "vitest";

export const { KELP_CLOUDSTACK: API_URL = "" } = process.env;
const POLL = { timeout: 600_000, interval: 1_000 };

type Parameters = Record<string, string>;
export type Api = Awaited<ReturnType<typeof logIn>>;

/** Returns a function that calls the API, and waits for an asynchronous job. */
export async function logIn(username: string, password: string) {
  let session: Parameters = {};
  let cookie = "";
  // biome-ignore lint/suspicious/noExplicitAny: the test inspects arbitrary JSON.
  const send = async (command: string, parameters: Parameters): Promise<any> => {
    const body = new URLSearchParams({ command, response: "json", ...session, ...parameters });
    const response = await fetch(API_URL, { method: "POST", body, headers: { cookie } });
    cookie ||= response.headers
      .getSetCookie()
      .map((each) => each.split(";")[0])
      .join("; ");
    const [result] = Object.values(JSON.parse(await response.text()));
    if (!response.ok) throw new Error(`${command}: ${JSON.stringify(result)}`);
    return result;
  };
  session = { sessionkey: (await send("login", { username, password })).sessionkey };
  return async (command: string, parameters: Parameters = {}) => {
    const { jobid, ...result } = await send(command, parameters);
    if (jobid === undefined) return result;
    const readJob = () => send("queryAsyncJobResult", { jobid });
    await expect.poll(async () => (await readJob()).jobstatus, POLL).not.toBe(0);
    const { jobstatus, jobresult } = await readJob();
    if (jobstatus !== 1) throw new Error(`${command}: ${JSON.stringify(jobresult)}`);
    return jobresult;
  };
}
