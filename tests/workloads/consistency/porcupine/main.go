// Judges histories of registers with Porcupine. It reads Jepsen's events from standard input, and prints true or
// false at each event of the type "end".
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"math"
	"os"

	"github.com/anishathalye/porcupine"
)

type event struct {
	Process    int
	Type, F    string
	Key, Value any
	Found      []any
}

// An operation that sees one value, leaves another, or both. An unknown swap may meet any value and do nothing.
type effect struct {
	sees, leaves, unknown bool
	key, saw, left        any
}

var register = porcupine.Model{
	Init: func() any { return nil },
	Step: func(state, input, _ any) (bool, any) {
		e := input.(effect)
		if e.sees && e.saw != state {
			return e.unknown, state
		}
		if e.leaves {
			return true, e.left
		}
		return true, state
	},
	Partition: func(history []porcupine.Operation) (parts [][]porcupine.Operation) {
		byKey := map[any][]porcupine.Operation{}
		for _, operation := range history {
			key := operation.Input.(effect).key
			byKey[key] = append(byKey[key], operation)
		}
		for _, part := range byKey {
			parts = append(parts, part)
		}
		return parts
	},
}

func findEffect(e event) (effect, bool) {
	switch {
	case e.F == "read":
		return effect{key: e.Key, sees: true, saw: e.Value}, e.Type == "ok"
	case len(e.Found) == 1:
		return effect{key: e.Key, sees: true, saw: e.Found[0]}, true
	case e.F == "cas":
		pair := e.Value.([]any)
		return effect{true, true, e.Type == "info", e.Key, pair[0], pair[1]}, e.Type != "fail"
	}
	return effect{key: e.Key, leaves: true, left: e.Value}, e.Type != "fail"
}

func main() {
	decoder, began := json.NewDecoder(bufio.NewReader(os.Stdin)), map[int]int64{}
	var history []porcupine.Operation
	for now := int64(0); ; now++ {
		var e event
		if err := decoder.Decode(&e); err == io.EOF {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		if e.Type == "end" {
			fmt.Println(porcupine.CheckOperations(register, history))
			history = nil
		} else if e.Type == "invoke" {
			began[e.Process] = now
		} else if input, counts := findEffect(e); counts {
			ended := now
			if e.Type == "info" {
				ended = math.MaxInt64
			}
			history = append(history, porcupine.Operation{Input: input, Call: began[e.Process], Return: ended})
		}
	}
}
