// Command goapi checks that the importable Go packages of a module are compatible with the last release.
//
//	goapi check <baseline> <package for applications>...
//	goapi write <baseline>
//	goapi typecheck <package>...
//
// The module is that of the working directory. A package is importable unless it is a command or lies in a folder named
// internal. The types of an internal package count too, if an importable package exposes them.
//
// All exported names and signatures must stay. The packages for applications, and what they expose, also keep the values
// of their constants, and their interfaces gain no methods.
package main

import (
	"errors"
	"fmt"
	"go/types"
	"io"
	"maps"
	"os"
	"slices"
)

func main() {
	var err error
	switch args := os.Args[1:]; {
	case len(args) > 2 && args[0] == "check":
		err = check(os.Stdout, args[1], args[2:])
	case len(args) == 2 && args[0] == "write":
		err = write(args[1])
		if err == nil {
			err = check(os.Stdout, args[1], []string{"./..."}) // a baseline is useless unless it matches its own source
		}
	case len(args) > 1 && args[0] == "typecheck":
		err = typeCheckSource(args[1:])
	default:
		fmt.Fprintln(os.Stderr, "usage: goapi check <baseline> <package for applications>...\n       goapi write <baseline>\n       goapi typecheck <package>...")
		os.Exit(2)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "goapi:", err)
		os.Exit(1)
	}
}

// check compares the current packages with those of the baseline, and writes the breaking changes to out.
// The patterns select the packages for applications.
func check(out io.Writer, file string, patterns []string) error {
	released, err := read(file)
	if err != nil {
		return err
	}
	current, err := load(slices.Sorted(maps.Keys(released)))
	if err != nil {
		return err
	}
	selected, module, err := importable(patterns)
	if err != nil {
		return err
	}
	var forApplications []*types.Package
	for _, path := range selected {
		if p := released[path]; p != nil {
			forApplications = append(forApplications, p)
		}
	}
	broken := compare(released, current, exposedNames(module, forApplications))
	for _, b := range broken {
		fmt.Fprintln(out, b)
	}
	if len(broken) > 0 {
		return errors.New("the changes break programs that import these packages")
	}
	return nil
}
