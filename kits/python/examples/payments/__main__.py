"""A payment service: reads `orders`, writes a receipt for each order, and exits when all are charged.

KAFKA_BOOTSTRAP_SERVERS sets the broker address. PAYMENTS=broken has a bug that PAYMENTS=fixed corrects.
"""

import os

import service
import shop

service.run(end=shop.place_orders(), broken=os.environ.get("PAYMENTS", "broken") == "broken")
