import type { Service } from "@proto/hosting_pb";
import type { ServiceKey } from "@/lib/paths";

export interface SectionProps {
  target: ServiceKey;
  service: Service;
}
