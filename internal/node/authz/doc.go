// Package authz decides which calls a node allows. It goes by the role in the caller's certificate and, if
// there are policy files, also by the name.
//
// Invariant: everything that is not allowed is refused.
//
//   - A method that is not listed is refused to every caller. So a method that is added to a .proto stays closed until its rule is written.
//   - A policy cannot grant an action that the role excludes.
//   - One version of the policy makes a decision, never a mixture of two.
//   - Only a principal with a rule for the name, or an administrator or manager of the topic, changes a cursor, a
//     queue or a group whose name is claimed. Under NamesEnforce, every name needs such a rule.
//
// The server asks once per call and per topic that it names, and again for each open stream after the policy has
// changed. This package reads neither certificates nor requests, and writes no audit log.
//
// Other modules can import it, but its API may change.
package authz
