import ArgumentParser
import RPC

/// Benchmarks of the RPC alone: speed, memory, allocations and endurance.
@main
struct RPCBench: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "sfmedir-rpc-bench",
    abstract: "Measure the RPC with an echo server and load generators.",
    discussion: """
      cluster/lab/bench/rpc/run.py compares it with gRPC. To run it manually:

        sfmedir-rpc-bench serve --certs DIR            prints "listening PORT"
        sfmedir-rpc-bench load --certs DIR --port PORT --payload 1024 --concurrency 64
      """,
    subcommands: [Serve.self, Load.self, Idle.self, Allocations.self, Soak.self])
}
