import Base
import ImagePipeline
import Keys
import Logging
import Messages
import RPC

/// Moves the site's rows and codes from closed keys to the current ones. No shadow changes.
struct Rewrapping: Sendable {
  let owner: ImageOwner

  /// Starts the worker that rewraps. Its pauses grow while the set of closed keys stays the same.
  func start(on workers: Workers, if runsJobs: @escaping @Sendable () -> Bool) {
    let backoff = Backoff(first: .milliseconds(500), longest: .seconds(300))
    var known: Set<KeyID> = []
    var passes = 0
    let worker = Worker(
      "rewrap", every: .seconds(30), wakeOn: owner.keys.closings, priority: .utility)
    workers.start(worker) {
      let closed = Set(owner.keys.ring.closed.map(\.id))
        .filter { $0.name == .index || $0.name.site == owner.identity.site }
      if exchange(&known, with: closed) != closed { passes = 0 }
      if closed.isEmpty { return .idle }
      guard runsJobs() else { return .after(.seconds(2)) }
      let count = try await owner.rewrap()
      if count > 0 { owner.logger.notice("records rewrapped", metadata: ["count": "\(count)"]) }
      passes += 1
      // The masters may learn of a closed key later than this owner.
      return .after(backoff.delay(afterFailures: (passes + 3) / 4))
    }
  }

  /// Seals the rows under closed keys anew, and returns their number. A row that fails does not
  /// stop the others; its error is thrown at the end.
  func rows() async throws -> Int {
    let command = PlainRow.Command(.rewrap, by: owner.identity.node)
    var request = ReadRowsRequest(selection: .outdated(Empty()))
    var count = 0
    var failure: (any Error)?
    while true {
      let page = try await owner.rows.read(request, .background())
      guard let last = page.rows.last,
        (request.afterKind.rawValue, request.id.hex) < (last.kind.rawValue, last.id.hex)
      else { break }
      request.afterKind = last.kind
      request.id = last.id
      var rows: [PlainRow] = []
      for row in page.rows {
        do { rows.append(try page.cipher.open(row).next(by: command)) } catch { failure = error }
      }
      for part in rows.parts(ofBytes: RowLimits.commitBytes, sizeBytes: RowCipher.maximumBytes) {
        do { count += try await commit(part) } catch { failure = error }
      }
    }
    guard let failure else { return count }
    owner.damage.note(failure, of: "a row")
    throw failure
  }

  /// Commits the rows, and returns how many were written. A row that somebody has changed meanwhile
  /// already has the current keys.
  private func commit(_ rows: [PlainRow]) async throws -> Int {
    let changed = try await owner.rows.commitUnchanged(rows[...], .background())
    return rows.count - changed.count
  }

  /// Masks the codes under closed keys anew, and returns the number of their objects.
  func codes() async throws -> Int {
    var count = 0
    var failure: (any Error)?
    try await owner.forEachPage(ListRecordsRequest(selection: .outdated(Empty()))) { records in
      if !records.isEmpty, owner.keys.ring.closed.isEmpty { try await owner.keys.refresh() }
      var objects: [RecodedObject] = []
      for record in records {
        do {
          let keys = await owner.keys.ring(opening: record.rows, at: record.site)
          let cipher = try PictureCipher(keysOf: record, ring: keys)
          objects.append(try ObjectCoder.remasked(record, cipher, keys: keys))
        } catch {
          failure = error
        }
      }
      count += try await owner.setCodes(objects)
      return true
    }
    if let failure { throw failure }
    return count
  }
}
