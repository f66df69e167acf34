// Package forms offers the commands in the web console. It derives a form from the flags of each offered
// command, supplies the choices and current values of its fields, and runs the command inside the node.
// A guided task asks questions, and plans several commands from the answers.
package forms
