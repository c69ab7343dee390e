/** Pages and tabs whose code is loaded when they are first opened. */
import { SearchX } from "lucide";
import type { ComponentChildren, ComponentType } from "preact";
import { linkTo, route } from "../client/route.ts";
import { useStore } from "../client/store.ts";
import { useQuery } from "../client/use-query.ts";
import { Empty, Loaded, Page, Tabs } from "./layout.tsx";

export interface View {
  /** The path segment that selects the view. */
  readonly id: string;
  /** The text of its tab. A view without one is opened by a link in another view. */
  readonly label?: string;
  readonly load: () => Promise<ComponentType>;
}

export function LazyView({ view }: { view: View }) {
  const query = useQuery(view.id, async () => ({ Content: await view.load() }));
  // Browsers remember that a module failed to load, so only reloading the document retries it.
  const withReload = { ...query, reload: () => location.reload() };
  return <Loaded query={withReload}>{({ Content }) => <Content />}</Loaded>;
}

export function TabbedPage(props: {
  title: string;
  views: readonly View[];
  actions?: ComponentChildren;
}) {
  const { title, views, actions } = props;
  const { page, item } = useStore(route);
  const current = views.find(({ id }) => id === item.split("/")[0]);
  if (current === undefined) return <NotFound />;
  const tabs = views.flatMap(({ id, label }) =>
    label ? { label, href: linkTo(page, id), isCurrent: id === current.id } : [],
  );
  return (
    <Page title={title} tabs={<Tabs label={title} tabs={tabs} />} actions={actions}>
      <LazyView view={current} />
    </Page>
  );
}

export function NotFound() {
  const description = "It does not exist, or only admins can open it.";
  return (
    <Page title="Not found">
      <Empty icon={SearchX} title="This page is not available" description={description} />
    </Page>
  );
}
