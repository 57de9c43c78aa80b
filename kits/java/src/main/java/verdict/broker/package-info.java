/** A Kafka broker for tests that can lose responses, crash and fence producers on demand. */
package verdict.broker;
