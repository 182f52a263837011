import Base
import HTTP

/// Stands for a web server's HTTP port, because libmicrohttpd needs threads. Requests reach the
/// shipped handler in the server's own process, and end with that process.
final class WebPort: HTTPListener, @unchecked Sendable {
  struct Answer {
    let status: Int
    let fields: [String: String]
    let body: [UInt8]
  }

  private final class Exchange: @unchecked Sendable {
    let request: HTTPRequest
    var answer: Answer?
    var task: Task<Void, Never>?

    init(_ request: HTTPRequest) { self.request = request }
  }

  private let process: SimulatedProcess
  private let handler: HTTPServer.Handler
  private let arrivals = AsyncStream<Exchange>.makeStream()
  private var isOpen = false

  /// The time after which a client gives up.
  private static let patience = Duration.seconds(90)

  init(in process: SimulatedProcess, _ handler: @escaping HTTPServer.Handler) {
    self.process = process
    self.handler = handler
  }

  func start() {
    isOpen = true
    Task {
      for await exchange in arrivals.stream { exchange.task = Task { await answer(exchange) } }
    }
  }

  func reload(_: HTTPServer.TLS) {}

  func drain(for _: Duration) async { isOpen = false }

  /// Sends a request. Returns nil if the connection is refused or breaks, or after a timeout.
  func send(_ request: HTTPRequest) async -> Answer? {
    guard isOpen else { return nil }
    let exchange = Exchange(request)
    scheduler.post(in: process) { [self] in arrivals.continuation.yield(exchange) }
    let deadline = scheduler.runningTime + Self.patience
    var pause = Duration.milliseconds(2)
    while exchange.answer == nil, process.isAlive, scheduler.runningTime < deadline {
      await scheduler.sleep(for: pause)
      pause = min(pause * 2, .seconds(1))
    }
    if exchange.answer == nil { scheduler.post(in: process) { exchange.task?.cancel() } }
    return exchange.answer?.status == 0 ? nil : exchange.answer
  }

  private func answer(_ exchange: Exchange) async {
    let response = await handler(exchange.request)
    let body = Locked<[UInt8]>([])
    var status = response.status
    switch response.body {
    case .bytes(let bytes): body.withLock { $0 = bytes }
    case .stream(_, let produce):
      do { try await produce { piece in body.withLock { $0 += piece } } } catch { status = 0 }
    }
    exchange.answer = Answer(status: status, fields: response.fields, body: body.withLock { $0 })
  }
}
