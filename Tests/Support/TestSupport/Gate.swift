import RPC
import TestScheduling
import Testing

/// Blocks tasks until it is opened, once and for all. Cancelling a task also ends its wait, for
/// instance at a test's time limit.
public actor Gate {
  private var isOpen = false
  private var waiters: [Int: CheckedContinuation<Void, Never>] = [:]
  private var count = 0

  public init() {}

  public func open() {
    isOpen = true
    for waiter in waiters.values { waiter.resume() }
    waiters = [:]
  }

  public func wait(at location: SourceLocation = #_sourceLocation) async {
    if isOpen { return }
    let wait = Wait(at: location)
    defer { wait.end() }
    count += 1
    let number = count
    await withTaskCancellationHandler {
      await withCheckedContinuation { waiter in
        if Task.isCancelled { waiter.resume() } else { waiters[number] = waiter }
      }
    } onCancel: {
      Task { await self.release(number) }
    }
  }

  private func release(_ number: Int) { waiters.removeValue(forKey: number)?.resume() }
}

/// Returns the error of a call, or nil if it succeeds.
public func rpcError<Value>(_ body: () async throws -> Value) async -> RPCError? {
  do {
    _ = try await body()
    return nil
  } catch {
    return (error as? any RPCErrorConvertible)?.rpcError ?? (error as? RPCError)
  }
}
