// Package deploy tests the files in deploy. It checks that Kubernetes, Helm, Nomad and Grafana accept them, and
// that their commands, flags, ports, probes, names and files match logd and logproxy. Package program has the
// programs, and packages k8s, nomad and grafana have the tests.
//
// It is a separate module, so that its imports are not dependencies of the programs that ship.
package deploy
