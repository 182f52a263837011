import Base
import DaemonSupport
import Logging
import Messages
import Monitoring
import RPC

/// A slave whose folder was empty or had another store at its start.
///
/// It refuses all calls with that reason, so the masters can show it. It begins to serve when its
/// disk is mounted, or when an operator says that the disk is new.
final class WaitingSlave: NodeService {
  private struct State {
    var service: Result<SlaveService, RPCError>
    var bulletin: Bulletin?
  }

  private let store: KnownStore
  private let workers: Workers
  private let open: @Sendable () throws -> SlaveService
  private let state: Locked<State>
  /// Lets one attempt to open the store run at a time.
  private let attempts = AdmissionGate(name: "openings", places: 1, bytes: 1, queueLimit: 8)

  /// Creates the slave.
  ///
  /// - Parameter open: opens the store, and blocks.
  init(
    _ refusal: RPCError, store: KnownStore, workers: Workers,
    open: @escaping @Sendable () throws -> SlaveService
  ) {
    self.store = store
    self.workers = workers
    self.open = open
    state = Locked(State(service: .failure(refusal)))
    workers.logger.error("the data folder is refused", metadata: ["reason": "\(refusal.message)"])
  }

  /// Returns the service, or throws why there is none.
  func service() throws(RPCError) -> SlaveService { try state.withLock { $0.service }.get() }

  func register(on router: inout Router) {
    SlaveService.register(on: &router) {
      try self.service()
    } acceptNewDisk: {
      try await self.attempt(isNewDisk: true)
    }
  }

  /// Opens the store if the folder is right now.
  private func attempt(isNewDisk: Bool) async throws {
    try await attempts.run(for: nil) {
      guard (try? service()) == nil else { return }
      let result: Result<SlaveService, RPCError> = try await blocking { [store, open] in
        if isNewDisk { try store.acceptEmptyFolder() }
        if let refusal = try store.refusal() { return .failure(refusal) }
        return .success(try open())
      }
      state.withLock { state in
        if let bulletin = state.bulletin { try? result.get().follow(bulletin) }
        state.service = result
      }
      guard let opened = try? result.get() else { return }
      opened.startMaintenance()
      workers.logger.notice("store opened", metadata: ["new_disk": "\(isNewDisk)"])
    }
  }

  var facts: Logger.Metadata { ["data": "\(store.directory)"] }

  func start() async {
    workers.start(Worker("disk", every: .seconds(1))) { [self] in
      try await attempt(isNewDisk: false)
      return (try? service()) == nil ? .idle : .done
    }
  }

  func follow(_ bulletin: Bulletin) {
    state.withLock { state in
      state.bulletin = bulletin
      try? state.service.get().follow(bulletin)
    }
  }

  func obstacle() async -> String? {
    let opened: any NodeService
    do { opened = try service() } catch { return error.message }
    return await opened.obstacle()
  }

  /// Throws while the disk is missing, because that disk may still have the erased bytes.
  func purge(through logIndex: UInt64) async throws -> [String] {
    try await service().purge(through: logIndex)
  }

  func reload() async { try? await service().reload() }
  func stop() async { try? await service().stop() }
  func collect(into page: inout MetricsPage) async { try? await service().collect(into: &page) }
}
