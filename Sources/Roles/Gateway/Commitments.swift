import Base
import Dicom
import DicomNetwork

/// Storage commitment (PS3.4, annex J): tells a PACS which objects are stored intact.
final class Commitments: Sendable {
  private struct Reference {
    let classUID: String
    let instanceUID: String
  }

  private let context: GatewayContext
  private let forwarder: Forwarder
  /// The cost of the open requests: their instances, and ``requestCost`` for each.
  private let load = Locked(0)

  static let maximumRequestBytes = 4 << 20
  private static let maximumLoad = 100_000
  private static let requestCost = 200
  private static let reportPatience = Duration.seconds(3600)

  init(_ context: GatewayContext, _ forwarder: Forwarder) {
    self.context = context
    self.forwarder = forwarder
  }

  /// Responds to a request. The report follows over a new association.
  func handle(
    _ request: DataSet, from archive: Archive, respond: (Status) async throws -> Void
  ) async throws {
    let references = request.items(.referencedInstances).map {
      Reference(
        classUID: $0.string(.referencedClassUID) ?? "",
        instanceUID: $0.string(.referencedInstanceUID) ?? "")
    }
    guard let transaction = request.string(.transactionUID), !references.isEmpty,
      references.allSatisfy({ DicomUID.isUsable($0.classUID) && DicomUID.isUsable($0.instanceUID) })
    else { return try await respond(.invalidArgument) }
    let cost = references.count + Self.requestCost
    guard load.withLock({ $0 + cost <= Self.maximumLoad }) else {
      return try await respond(.resourceLimitation)
    }
    try await respond(.success)
    load.withLock { $0 += cost }
    context.spawn { [self] in
      defer { load.withLock { $0 -= cost } }
      do { try await report(transaction, references, to: archive) } catch {
        context.warn(
          "commitment not reported; the PACS must ask again",
          ["title": "\(archive.title)", "reason": "\(error)"])
      }
    }
  }

  private func report(
    _ transaction: String, _ references: [Reference], to archive: Archive
  ) async throws {
    let end = Instant.now + context.settings.commitmentWait
    for reference in references {
      while forwarder.isPending(reference.instanceUID), .now < end {
        try await Runtime.clock.sleep(for: .milliseconds(100))
      }
    }
    let committed = try await context.backoff.run {
      // Each attempt asks again, because files may be removed meanwhile.
      var report = await examine(references)
      report.set(.transactionUID, transaction)
      var request = Command(
        .eventReport, Syntax(SOPClass.commitment), [.affectedInstance: SOPClass.commitment + ".1"])
      request.fields.set(.eventType, report.items(.failedInstances).isEmpty ? 1 : 2)
      _ = try await context.call(
        archive, proposing: [request.syntax], providing: [SOPClass.commitment]
      ) { try await $0.call(request, report) }
      return report.items(.referencedInstances).count
    } shouldRetry: {
      context.warn("commitment report failed", ["title": "\(archive.title)", "reason": "\($0)"])
      return .now < end + Self.reportPatience
    }
    await context.record(
      "reported commitment", "\(committed) of \(references.count) committed, to \(archive.title)")
  }

  private func examine(_ references: [Reference]) async -> DataSet {
    // If a copy is in the spool, the masters have an older one at most.
    let asked = Set(references.map(\.instanceUID).filter { !forwarder.isSpooled($0) })
    let states = try? await context.site.states(of: Array(asked))
    var (committed, failed) = ([DataSet](), [DataSet]())
    for reference in references {
      let uid = reference.instanceUID
      var item = DataSet([.referencedClassUID: reference.classUID, .referencedInstanceUID: uid])
      let status: Status =
        switch states?[uid] {
        case let state? where !state.stored: .noSuchInstance
        case let state? where state.intact:
          state.classUid == reference.classUID ? .success : .otherClass
        default: .processingFailure
        }
      if status == .success {
        committed.append(item)
      } else {
        item.set(.failureReason, status.code)
        failed.append(item)
      }
    }
    var report = DataSet()
    if !committed.isEmpty { report.set(.referencedInstances, items: committed) }
    if !failed.isEmpty { report.set(.failedInstances, items: failed) }
    return report
  }
}

extension DicomTag {
  static let transactionUID = DicomTag(0x0008, 0x1195, .ui)
}
