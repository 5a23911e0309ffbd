// Package sim simulates a cluster of replicas in virtual time, with faults, and checks every step against Raft's safety
// properties and a model of the state machine. It has only tests. DESIGN.md explains how to run and extend them.
package sim
