// Package consolecmd implements `ashlar console`: sign-in links, users and the read-only mode of the web console.
package consolecmd
