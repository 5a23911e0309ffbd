// Package identity tests tokens from outside: JWTs, and what happens when a token expires.
//
// make test-all runs the tests with a mock issuer and a cluster in the test's process. make test-identity runs those
// that follow docs/ops/identity.md with real programs: npm's oidc-provider and Kubernetes' API server.
// That target also runs the tests of the console behind oauth2-proxy and of Kafka's clients, in their own modules.
package identity
