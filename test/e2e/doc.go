// Package e2e tests the built programs from outside. It kills, pauses and restarts three nodes and a proxy under load,
// and then looks for every record on every node. It also tests bad input, and runs the commands of the documentation.
//
// A test's name decides which target runs it:
//
//	TestReleased…, TestSmoke…  make test (go test -short); they need only Go
//	TestUpgradeOlder…          make upgrade-older; they need the programs of v0.2.0 or v0.4.0
//	other TestUpgrade…         make upgrade; those named TestUpgradeLatest… need the programs of the last release
//	TestSystemPackag…          make release-check; they build images
//	TestSystemKafkaClients…    make test-kafka-memory; it saturates the machine
//	other TestSystem…          make test-system; they need root or other programs, and the build tag system
//	TestLong…                  make test-long
//	all others                 make test-e2e
//
// Every test is parallel unless it says why not. Each cluster has its own folder and loopback subnet, and -parallel
// bounds how many run at once. A test therefore shares the machine:
//
//   - It paces its clients, and waits for conditions. A deadline only ends a wait that hangs.
//   - If it needs the leader to stay, it uses startStable. If it needs a certain leader, it uses elect.
//   - It runs its scenario once. A second try would hide intermittent bugs.
package e2e
