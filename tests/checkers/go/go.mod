module tikv-client-checkers

go 1.24.1

require github.com/anishathalye/porcupine v1.3.1
