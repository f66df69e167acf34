// Package command has the parts that all commands share: the Invocation with its connection to the cluster, output
// and progress bars, flag values, paths in volumes, and the reporting of errors.
//
// A command runs in a terminal, or inside a node for the web console. It reaches files, secrets and the
// cluster only through the Environment of its Invocation, and keeps no state in package variables.
package command
