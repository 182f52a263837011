import ArgumentParser
import CAllocationCount
import RPC

struct Allocations: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Count the memory allocations of a unary call on both sides. Prints one JSON line.",
    discussion: """
      Sends 1 KiB in both directions over mutual TLS. The caller runs on its channel's event loop. \
      The batch of \(batchCalls) calls with the fewest allocations counts, because a busy machine \
      adds some.
      """
  )

  @OptionGroup var certificates: CertificateFolder
  @Option(help: "Number of measured calls, one after another.") var calls = 20_000

  private static let batchCalls = 20

  func run() async throws {
    let serving = EventLoopGroup(count: 1)
    let calling = EventLoopGroup(count: 1)
    let server = try EchoService.server(try certificates.server(), port: 0, group: serving)
    let channel = EchoService.channel(
      try certificates.client(), port: server.port, group: calling)
    let body = [UInt8](repeating: 1, count: 1024)
    let batches = max(1, calls / Self.batchCalls)
    let (client, service) = try await Task(executorPreference: channel.executor) {
      for _ in 0..<2000 { try await Load.echo(body, channel) }
      var fewest = (client: UInt64.max, server: UInt64.max)
      var before: (client: UInt64, server: UInt64) = (0, 0)
      for _ in 0..<batches {
        sfm_allocation_counting(1)
        for _ in 0..<Self.batchCalls { try await Load.echo(body, channel) }
        sfm_allocation_counting(0)
        let client = await Self.allocations(on: calling.loops[0])
        let server = await Self.allocations(on: serving.loops[0])
        fewest = (
          min(fewest.client, client - before.client), min(fewest.server, server - before.server)
        )
        before = (client, server)
      }
      return fewest
    }.value
    func each(_ total: UInt64) -> Double { Double(total) / Double(Self.batchCalls) }
    print(
      #"{"calls": \#(batches * Self.batchCalls), "client_allocations_per_call": \#(each(client)), "#
        + #""server_allocations_per_call": \#(each(service))}"#)
    await server.shutdown(graceMilliseconds: 100)
  }

  private static func allocations(on loop: EventLoop) async -> UInt64 {
    await withCheckedContinuation { done in
      loop.execute { done.resume(returning: sfm_allocations_of_this_thread()) }
    }
  }
}
