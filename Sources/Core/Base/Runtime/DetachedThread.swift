import Glibc

/// Runs `body` on a new thread, which ends when `body` returns. Use it only for the ``Runtime``,
/// event loops and the handling of signals; other work belongs on a ``BlockingQueue``.
///
/// - Returns: 0, or an `errno` value if the thread could not be started.
package func startDetachedThread(_ body: @escaping @Sendable () -> Void) -> Int32 {
  final class Start {
    let body: @Sendable () -> Void
    init(_ body: @escaping @Sendable () -> Void) { self.body = body }
  }
  let start = Unmanaged.passRetained(Start(body))
  var thread = pthread_t()
  let failure = pthread_create(
    &thread, nil,
    { argument in
      Unmanaged<Start>.fromOpaque(argument!).takeRetainedValue().body()
      return nil
    }, start.toOpaque())
  if failure != 0 {
    start.release()
    return failure
  }
  pthread_detach(thread)
  return 0
}
