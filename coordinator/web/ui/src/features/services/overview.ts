import { useQuery } from "@connectrpc/connect-query";
import { useEffect } from "react";
import { OverviewService } from "@proto/overview_pb";
import type { Pipeline } from "@proto/promotions_pb";
import { live } from "@/api/client";

/** Polls the overview of a service, and reads it again as soon as its pipeline changes. */
export function useOverview(pipeline: Pipeline) {
  const { data, refetch } = useQuery(OverviewService.method.getServiceOverview, { service: pipeline.service }, live);
  useEffect(() => void refetch(), [pipeline, refetch]);
  return data;
}
