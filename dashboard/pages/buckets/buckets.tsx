/** The Buckets page: selects the owner, then shows the bucket list or one bucket. */
import { RefreshCw, Unplug, UserX } from "lucide";
import { useRef } from "preact/hooks";
import type { UserView } from "../../../admin/view/schemas.ts";
import { request, session } from "../../client/api.ts";
import { route } from "../../client/route.ts";
import { useStore } from "../../client/store.ts";
import { useQuery } from "../../client/use-query.ts";
import { Button } from "../../ui/controls.tsx";
import { Card, Empty, Loaded, Page } from "../../ui/layout.tsx";
import { BucketList } from "./bucket-list.tsx";
import { BucketPage } from "./bucket-page.tsx";
import { isGatewayBlocked } from "./s3.ts";
import "./buckets.css";

export function BucketsPage() {
  const { item, query } = useStore(route);
  // Capture the user once: the page is remounted for a new user, but not when the session ends.
  const self = useRef(session.value?.user).current;
  const users = useQuery("users", async () =>
    self?.isAdmin ? await request<readonly UserView[]>("GET", "/users") : [],
  );
  const ownerId = (self?.isAdmin && query.get("user")) || self?.id;
  const owner = ownerId === self?.id ? self : users.data?.find(({ id }) => id === ownerId);
  if (useStore(isGatewayBlocked)) return <ReloadPrompt />;
  if (owner === undefined) {
    return (
      <Page title="Buckets">
        <Loaded query={users}>
          {() => <Empty icon={UserX} title="This user does not exist" />}
        </Loaded>
      </Page>
    );
  }
  if (item === "") return <BucketList key={owner.id} owner={owner} users={users.data ?? []} />;
  return <BucketPage key={`${owner.id}/${item}`} bucket={{ owner, name: item }} />;
}

function ReloadPrompt() {
  return (
    <Page title="Buckets">
      <Card>
        <Empty
          icon={Unplug}
          title="Reload to reach the S3 gateway"
          description="The gateway started after this page loaded, so the browser blocks requests to it."
          actions={
            <Button kind="primary" icon={RefreshCw} onClick={() => location.reload()}>
              Reload
            </Button>
          }
        />
      </Card>
    </Page>
  );
}
