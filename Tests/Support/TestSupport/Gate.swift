import RPC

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

  public func wait() async {
    if isOpen { return }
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

/// Waits until the condition is true, or until the test's time limit cancels the task. After many
/// checks it sleeps between them, so that other work can run.
public func eventually(
  isolation: isolated (any Actor)? = #isolation, _ condition: () async throws -> Bool
) async rethrows {
  var checks = 0
  while try await !condition() {
    if Task.isCancelled { return }
    checks += 1
    if checks < 100 { await Task.yield() } else { try? await Task.sleep(for: .milliseconds(1)) }
  }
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
