import { Checkbox } from "@/components/Form";

/** The control named noCache, for a form that starts a run. */
export function NoCacheField({ defaultChecked }: { defaultChecked?: boolean }) {
  return (
    <Checkbox
      name="noCache"
      label="Build without cache"
      hint="Build steps run every instruction again, and no step reuses a result."
      defaultChecked={defaultChecked}
    />
  );
}
