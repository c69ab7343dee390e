import { PackagePlus } from "lucide";
import { Store, useStore } from "../../client/store.ts";
import { ChangeButton } from "../../ui/controls.tsx";
import { showError } from "../../ui/overlays.tsx";

/** Loading continues when the user opens another page. */
const isLoading = new Store(false);

function startLoading(): void {
  if (isLoading.value) return;
  isLoading.set(true);
  import("../buckets/sample-data.ts")
    .then(({ loadSampleData }) => loadSampleData())
    .catch(showError)
    .finally(() => isLoading.set(false));
}

export function SampleDataButton() {
  return (
    <ChangeButton icon={PackagePlus} isBusy={useStore(isLoading)} onClick={startLoading}>
      Load sample data
    </ChangeButton>
  );
}
