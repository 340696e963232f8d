// Command word prints one and ends. It is what process steps run where a benchmark
// counts them: the start of a program with more in it would be a good part of such a step.
package main

func main() { print("done\n") }
