// Runs the health rule in the first argument on the JSON object from standard input, and prints its result.
//
// The interpreter is that of Argo CD, which by default gives rules neither the string nor the math library.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"

	lua "github.com/yuin/gopher-lua"
	luajson "layeh.com/gopher-json"
)

func main() {
	var object any
	if err := json.NewDecoder(os.Stdin).Decode(&object); err != nil {
		log.Fatal(err)
	}
	state := lua.NewState(lua.Options{SkipOpenLibs: true})
	lua.OpenBase(state)
	lua.OpenTable(state)
	state.SetGlobal("obj", luajson.DecodeValue(state, object))
	if err := state.DoString(os.Args[1]); err != nil {
		log.Fatal(err)
	}
	result, err := luajson.Encode(state.Get(-1))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(string(result))
}
