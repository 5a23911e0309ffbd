// Package quorum defines a majority of Raft's voters.
package quorum

// Of returns the size of the smallest majority of that many voters.
func Of(voters int) int { return voters/2 + 1 }
