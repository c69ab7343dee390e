/** The S3 endpoint and the access keys of the user who is signed in. */
import { session } from "../../client/api.ts";
import { useStore } from "../../client/store.ts";
import { useApi } from "../../client/use-query.ts";
import { Copyable } from "../../ui/controls.tsx";
import { Card, Facts, Loaded, Page } from "../../ui/layout.tsx";
import { describeQuota } from "../../ui/quota.tsx";
import { RestoresCard } from "./restores.tsx";
import { KeysCard } from "./user.tsx";
import "./users.css";

export function AccountPage() {
  const query = useApi("GET /account", {});
  const s3Url = useStore(session)?.s3Url;
  const endpoint = s3Url ? (
    <Copyable text={s3Url} label="Copy the S3 endpoint" />
  ) : (
    "No gateway is running."
  );
  return (
    <Page
      title="My keys"
      description="An S3 client needs the endpoint, an access key and its secret key."
    >
      <Loaded query={query}>
        {(user) => (
          <>
            <Card>
              <Facts
                rows={[
                  ["S3 endpoint", endpoint],
                  ["User name", user.name],
                  ["Groups", user.groups.join(", ") || "None"],
                  ["Quota", describeQuota(user.quota)],
                ]}
              />
            </Card>
            <RestoresCard user={user} />
            <KeysCard user={user} onChange={query.reload} />
          </>
        )}
      </Loaded>
    </Page>
  );
}
