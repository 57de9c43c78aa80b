import { setTimeout as sleep } from "node:timers/promises";
import { Kafka, logLevel } from "kafkajs";

/** Creates a client with the configuration that all clients share. */
export function connect(clientId) {
  return new Kafka({
    brokers: process.env.KAFKA_BOOTSTRAP_SERVERS.split(","),
    clientId,
    // A short timeout for each request, because customers are waiting.
    requestTimeout: 1000,
    retry: { initialRetryTime: 50, retries: 10 },
    logLevel: logLevel.NOTHING,
  });
}

/** Retries an idempotent operation until it succeeds. kafkajs gives up if the first response is lost. */
export async function retry(operation) {
  for (;;) {
    try {
      return await operation();
    } catch (error) {
      console.log(String(error));
      await sleep(100);
    }
  }
}
