import Base
import ImagePipeline
import Jobs
import Keys
import Logging
import Messages
import OwnerCore
import RPC

/// Moves the site's rows and codes from closed keys to the current ones. No shadow changes.
struct Rewrapping: Sendable {
  let owner: Owner

  /// Returns the job. It repeats its step, because the masters may learn of a closed key later than
  /// this owner.
  func job(backlog: JobBacklog<Never>) -> Job<Never> {
    let pauses = JobPauses.growing(from: .milliseconds(500), to: .seconds(60))
    return Job("rewrap", backlog: backlog, scope: .site, pauses: pauses) {
      let closed = owner.keys.ring.closed.map(\.id.name)
      guard closed.contains(where: { $0 == .index || $0.site == owner.identity.site }) else {
        return JobStep()
      }
      let count = try await all()
      if count > 0 { owner.logger.notice("records rewrapped", metadata: ["count": "\(count)"]) }
      return JobStep(done: count)
    }
  }

  /// Moves all rows and codes, and returns their number.
  private func all() async throws -> Int {
    let objects: Int
    do { objects = try await codes() } catch {
      _ = try await rows()
      throw error
    }
    return try await objects + rows()
  }

  /// Seals the rows under closed keys anew, and returns their number. A row that fails does not
  /// stop the others; its error is thrown at the end.
  private func rows() async throws -> Int {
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
  private func codes() async throws -> Int {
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
