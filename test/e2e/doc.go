// Package e2e tests the built programs from outside. It kills, pauses and restarts three nodes and a proxy under load,
// and then looks for every record on every node. It also tests bad input, and runs the commands of the documentation.
//
// The tests whose names begin with TestSmoke join no suite, so make test runs them. Every other test joins one with
// package suite, most of them e2e. suites.mk has the recipes.
//
// Every test is parallel unless it says why not. Each cluster has its own folder and loopback subnet, and -parallel
// bounds how many run at once. A test therefore shares the machine:
//
//   - It paces its clients, and waits for conditions. A deadline only ends a wait that hangs.
//   - If it needs the leader to stay, it uses startStable. If it needs a certain leader, it uses elect.
//   - It runs its scenario once. A second try would hide intermittent bugs.
package e2e
