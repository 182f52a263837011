import Base
import Messages

/// The status, duration and size of an ended call, as server interceptors receive them.
public struct CallRecord: Sendable {
  public let status: StatusCode
  /// The machine-readable cause of the call's error; nil for success and for most errors.
  public let reason: Reason?
  /// The time from the arrival of the call's header to the end of the call.
  public let durationNanoseconds: UInt64
  /// The size of all messages and raw bytes of the request, without the headers of frames.
  public let receivedBytes: Int
  public let sentBytes: Int
}

/// Observes every call that an RPC server takes, for tracing or quotas.
///
/// All methods run on the event loop of the call's connection, and must not block.
public protocol ServerInterceptor: Sendable {
  /// Observes the start of a call, before its handler. If it throws, the error is the call's answer
  /// and the handler does not run.
  func begins(_ context: CallContext) throws(RPCError)
  /// Observes the end of a call, once for each call that ``begins(_:)`` has accepted.
  func ended(_ context: CallContext, _ record: CallRecord)
}

/// A call on the server's side. Confined to its loop.
class ServedCall: @unchecked Sendable {
  final let context: CallContext
  private let server: Server
  private let route: Int
  private let beganNanoseconds: UInt64

  init(context: CallContext, server: Server, route: Int) {
    self.context = context
    self.server = server
    self.route = route
    beganNanoseconds = context.arrivalNanoseconds
  }

  /// Called when the stream has ended. Its handler may still run.
  final func ended(_ stream: Stream, _ error: RPCError?) {
    let now = stream.loop.nowNanoseconds()
    let record = CallRecord(
      status: error?.code ?? .ok, reason: error?.reason,
      durationNanoseconds: now - min(now, beganNanoseconds), receivedBytes: stream.receivedBytes,
      sentBytes: stream.sentBytes)
    server.ended(route, context, record)
  }

  /// Converts a handler's error to the call's answer, and logs bugs and failures of the machine.
  final func answer(to error: any Error) -> RPCError {
    let answer = RPCError(answering: error)
    if answer.code == .internalError { server.logHandlerFailure(context, error) }
    return answer
  }

  /// Why the server must not start the handler now; nil if it may.
  final func refusalOfLoad(_ stream: Stream) -> RPCError? {
    let refusal =
      server.refusalOfLoad(route: route, of: stream.connection.load)
      ?? stream.connection.refusalOfUnreadAnswers
    if let refusal { server.countRefusal(refusal) }
    return refusal
  }

  /// Ends the call at once, because further frames must not start its handler.
  final func refuse(_ stream: Stream, with error: RPCError) {
    server.refuse(stream, error, context, waits: false)
  }

  /// Cancels the handler's task when the call ends. Most handlers of small calls have returned
  /// already.
  final func watch(_ task: Task<Void, Never>, _ stream: Stream) {
    if stream.isFinished { task.cancel() } else { stream.onAbort = { _ in task.cancel() } }
  }
}

/// A call with one message in each direction. It decodes from the frame and encodes into the
/// output.
final class UnaryInvocation<Request: WireMessage, Reply: WireMessage>: ServedCall, StreamReceiver,
  @unchecked Sendable
{
  typealias Body = @Sendable (Request, CallContext) async throws -> Reply

  private let body: Body
  private var request: Request?
  private var hasRequest = false
  /// The size on the wire of the request that the handler holds.
  private var requestBytes = 0

  init(context: CallContext, server: Server, route: Int, body: @escaping Body) {
    self.body = body
    super.init(context: context, server: server, route: route)
  }

  func receive(message: UnsafeRawBufferPointer, ends: Bool, of stream: Stream) {
    guard !hasRequest else {
      refuse(stream, "\(context.method) takes one message")
      return
    }
    do {
      request = try Request(decoding: message)
    } catch {
      refuse(stream, "\(Request.self): \(error)")
      return
    }
    hasRequest = true
    requestBytes = message.count
    if ends { start(stream) }
  }

  func receiveBulk(of stream: Stream) { refuse(stream, "\(context.method) takes one message") }

  func receiveEnd(of stream: Stream) {
    if !hasRequest {
      refuse(stream, "\(context.method) begins with a message")
    } else {
      start(stream)
    }
  }

  func finished(_ error: RPCError?) {}

  private func refuse(_ stream: Stream, _ why: String) {
    refuse(stream, with: RPCError(.invalidArgument, why))
  }

  private func start(_ stream: Stream) {
    guard let request = request.take() else { return }
    // Many headers may have arrived before the first request was complete.
    if let refusal = refusalOfLoad(stream) {
      refuse(stream, with: refusal)
      return
    }
    let load = stream.connection.load
    let heldBytes = requestBytes
    load.callBegan()
    load.unreadBytes(heldBytes)
    // Runs at once on the loop, up to the handler's first wait.
    let task = Task.immediate(executorPreference: stream.loop) { @Sendable [self] in
      do {
        if let audit = context.callAudit {
          answer(stream, try await audit.run(context) { try await body(request, context) })
        } else {
          answer(stream, try await body(request, context))
        }
      } catch {
        let answer = answer(to: error)
        stream.loop.execute { stream.connection.finish(stream, answer) }
      }
      load.unreadBytes(-heldBytes)
      load.callReturned()
    }
    watch(task, stream)
  }

  private func answer(_ stream: Stream, _ reply: Reply) {
    if stream.loop.inLoop {
      stream.connection.finish(stream, answering: reply)
    } else {
      stream.loop.execute { stream.connection.finish(stream, answering: reply) }
    }
  }
}
