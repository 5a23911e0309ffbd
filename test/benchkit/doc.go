// Package benchkit has the code that the benchmark commands share: flags, rounds that measure each contender in
// turn, load, and the lines that report goals.
//
// It needs only the standard library, because the commands that compare logd with its peers are separate modules.
package benchkit
