import { useLocation } from "wouter";
import { Tabs } from "@/components/Layout";
import { navigation } from "./routes";

/** Links the pages that share an item of the top bar. A page about one object, such as a run, has no such bar. */
export function SectionBar() {
  const [path] = useLocation();
  const here = path.startsWith("/map/") ? "/map" : path;
  const section = navigation.find(({ pages }) => pages.length > 1 && pages.some(({ href }) => href === here));
  if (!section) return null;
  return (
    <div className="section-bar">
      <Tabs label={`Pages of ${section.title}`} tabs={section.pages.map((page) => ({ ...page, current: page.href === here }))} />
    </div>
  );
}
