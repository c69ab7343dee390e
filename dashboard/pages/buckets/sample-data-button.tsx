import { PackagePlus } from "lucide";
import { session } from "../../client/api.ts";
import { Store, useStore } from "../../client/store.ts";
import { ChangeButton } from "../../ui/controls.tsx";
import { showError } from "../../ui/overlays.tsx";

/** Loading continues when the user opens another page. */
const isLoading = new Store(false);

function startLoading(): void {
  if (isLoading.value) return;
  isLoading.set(true);
  import("./sample-data.ts")
    .then(({ loadSampleData }) => loadSampleData())
    .catch(showError)
    .finally(() => isLoading.set(false));
}

/** Shown only under `kelp up`. */
export function SampleDataButton() {
  const isBusy = useStore(isLoading);
  if (!useStore(session)?.isLocal) return null;
  return (
    <ChangeButton
      icon={PackagePlus}
      isBusy={isBusy}
      title="Stores 100 MB of generated files"
      onClick={startLoading}
    >
      Load sample data
    </ChangeButton>
  );
}
