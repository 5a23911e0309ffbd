// Package balancetest is the suite that every balance.Policy must pass.
//
// It checks the properties that callers of any policy rely on, and not how a policy spreads calls. Only tests
// import it.
package balancetest
