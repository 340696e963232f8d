import type { ParamSpec } from "@proto/views_pb";
import { Checkbox, Input, Select, type Values } from "@/components/Form";

/** Returns the name of a parameter's control. */
export const control = (spec: ParamSpec) => `param.${spec.name}`;

/** Renders a control for each typed parameter. The server validates the values again. */
export function ParamFields({ specs, current = {} }: { specs: ParamSpec[]; current?: Record<string, string> }) {
  return specs.map((spec) => {
    const value = Object.hasOwn(current, spec.name) ? current[spec.name] : spec.defaultValue;
    const common = { name: control(spec), label: spec.name, hint: [spec.description, constraints(spec)].filter(Boolean).join(" · ") };
    switch (spec.type) {
      case "boolean":
        return <Checkbox key={spec.name} {...common} value="true" defaultChecked={value === "true"} />;
      case "choice":
        return (
          <Select
            key={spec.name}
            {...common}
            required={value === undefined}
            defaultValue={value}
            options={value === undefined ? [["", "Choose…"], ...spec.options] : spec.options}
          />
        );
      case "integer":
      case "number":
        return (
          <Input
            key={spec.name}
            {...common}
            required
            type="number"
            step={spec.type === "integer" ? 1 : "any"}
            min={spec.min}
            max={spec.max}
            defaultValue={value}
          />
        );
      default:
        return <Input key={spec.name} {...common} required={value === undefined || spec.minLength > 0} defaultValue={value} />;
    }
  });
}

function constraints({ min, max, minLength, maxLength, pattern }: ParamSpec): string {
  return [
    min !== undefined && `minimum ${min}`,
    max !== undefined && `maximum ${max}`,
    minLength > 0 && `at least ${minLength} characters`,
    maxLength > 0 && `at most ${maxLength} characters`,
    pattern && `must match ${pattern}`,
  ]
    .filter(Boolean)
    .join(", ");
}

/** Reads the controls of ParamFields and returns the parameters that the user changed. */
export function changedParams(specs: ParamSpec[], values: Values, current: Record<string, string> = {}): Record<string, string> {
  return Object.fromEntries(
    specs.flatMap((spec) => {
      const value = values(control(spec)) || (spec.type === "boolean" ? "false" : "");
      const before = Object.hasOwn(current, spec.name) ? current[spec.name] : spec.defaultValue;
      // A single-line input drops line breaks, which is not a change by the user.
      return value === before?.replace(/[\r\n]/g, "") ? [] : [[spec.name, value]];
    }),
  );
}
