// Package volumecmd implements `ashlar volume` and `ashlar quota`.
package volumecmd
