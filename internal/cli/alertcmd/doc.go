// Package alertcmd implements `ashlar alert`: the receivers of alerts, their settings, and silences.
package alertcmd
