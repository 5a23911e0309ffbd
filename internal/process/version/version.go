// Package version names a build of the programs. A tagged commit has its tag, such as v1.2.3. Any other build has
// Number and its commit, such as v1.2.3+1a2b3c4d, so that two different builds in one cluster show different versions.
//
// Versions are for people and alerts. Nodes and proxies compare protocol numbers, and never versions.
//
// make gets the same names from version.sh, since it also needs them for packages and archives.
package version

import (
	"regexp"
	"runtime/debug"
	"strings"
)

// Number is the release that this source is, or leads to. version.sh reads this line.
const Number = "v0.7.0"

// commitDigits is fixed. The length that git chooses depends on the size of the clone, so builds would differ.
const commitDigits = 8

// pseudoVersion matches the end of the version that Go gives to an untagged commit, such as
// v0.0.0-20270103134134-1a2b3c4d5e6f. Its group is the start of the commit.
var pseudoVersion = regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{12})$`)

// Of returns the version of a program from what the Go toolchain has recorded in it. info may be nil.
// The version ends in ".dirty" if the checkout had changes, and in "+unknown" if no commit was recorded.
func Of(info *debug.BuildInfo) string {
	if info == nil {
		return Number + "+unknown"
	}
	module := strings.TrimSuffix(info.Main.Version, "+dirty")
	commit, isDirty := Checkout(info)
	pseudo := pseudoVersion.FindStringSubmatch(module)
	isTagged := pseudo == nil && strings.HasPrefix(module, "v")
	if isTagged && !isDirty {
		return module
	}
	if commit == "" && pseudo != nil { // go install from a module proxy records no checkout
		commit = pseudo[1]
	}
	if commit == "" {
		return Number + "+unknown"
	}
	name := Number + "+" + commit[:min(len(commit), commitDigits)]
	if isDirty {
		name += ".dirty"
	}
	return name
}

// Checkout returns the commit from which a program was built, and whether the checkout had changes.
// The commit is empty if the program was not built in a checkout.
func Checkout(info *debug.BuildInfo) (commit string, isDirty bool) {
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			commit = s.Value
		case "vcs.modified":
			isDirty = s.Value == "true"
		}
	}
	return commit, isDirty
}
