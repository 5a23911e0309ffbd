// Package deb tests the Debian packages: their contents, and what their scripts do
// to a machine when they are installed, upgraded, removed and purged. It needs root,
// and runs with make test-packages.
package deb
