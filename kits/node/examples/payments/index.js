/**
 * A payment service: reads `orders`, writes a receipt for each order, and exits when all are charged.
 *
 * KAFKA_BOOTSTRAP_SERVERS sets the broker address. PAYMENTS=broken has a bug that PAYMENTS=fixed corrects.
 */

import { retry } from "./connect.js";
import { run } from "./service.js";
import { placeOrders } from "./shop.js";

const end = await placeOrders();
// A retry resumes from the group's committed offset.
await retry(() => run(end, process.env.PAYMENTS !== "fixed"));
// kafkajs can leak a connection that it has replaced, which would keep this process running.
process.exit();
