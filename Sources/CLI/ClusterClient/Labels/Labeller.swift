import Base
import ImagePipeline
import Messages
import RPC
import Terminal

/// Sends labels to the owner's daemon.
package struct Labeller: Sendable {
  private let owner: Remote

  package init(_ owner: Remote) { self.owner = owner }

  /// Returns the numbers of matching and of changed images. Throws a `CommandFailure` with the
  /// status `notFound` if none matches.
  package func apply(_ row: LabelRow) async throws -> LabelImagesReply {
    let place = row.origin.isEmpty ? "" : "\(row.origin): "
    let name = printable(row.target.text)
    let (reply, missing): (LabelImagesReply, String)
    do {
      switch row.target {
      case .id(let id):
        reply = try await send(row, to: .fileID(id.bytes))
        missing = "this owner has no image \(name)"
      case .series(let id):
        reply = try await send(row, to: .seriesOf(id.bytes))
        missing = "this owner has no image \(name)"
      case .path(let path):
        reply = try await apply(row, toFilesAt: path)
        missing = Runtime.disk.exists(path) ? "\(name) is not stored" : "there is no file \(name)"
      case .uid(let uid):
        reply = try await send(row, to: .uid(uid))
        missing = "no stored study, series or instance has the UID \(name)"
      case .accession(let number):
        reply = try await send(row, to: .accession(number))
        let study = row.patientIDs.isEmpty ? "study" : "study of the patient in PID-3"
        missing = "no stored \(study) has the accession number \(name)"
      }
    } catch let error as RPCError {
      throw CommandFailure(error, during: place + name)
    }
    guard reply.images > 0 else {
      throw CommandFailure(
        .notFound, place + missing,
        advice: "correct the name, or upload the images first; then run the command again")
    }
    return reply
  }

  private func apply(_ row: LabelRow, toFilesAt path: String) async throws -> LabelImagesReply {
    guard Runtime.disk.exists(path) else { return LabelImagesReply() }
    var collector = FileCollector(recursive: true)
    collector.add(path)
    if let failure = collector.failures.first { throw CommandFailure(failure) }
    var sum = LabelImagesReply()
    for item in collector.items where try item.verdict() == .store {
      var reply = try await send(row, to: .fileDigest(Runtime.disk.digest(of: item.path).digest))
      // Another copy of the instance may be the stored one, such as that from a PACS.
      if reply.images == 0, let copy = QuerySource.summary(ofFile: item.path),
        !copy.instanceUID.isEmpty
      {
        var row = row
        row.patientIDs = [copy.patient.id].filter { !$0.isEmpty }
        reply = try await send(row, to: .uid(copy.instanceUID))
      }
      sum.add(reply)
    }
    return sum
  }

  private func send(_ row: LabelRow, to target: LabelImagesRequest.Target) async throws
    -> LabelImagesReply
  {
    let request = LabelImagesRequest(target: target, labels: row.labels, patientIDs: row.patientIDs)
    // A study can have thousands of files.
    return try await owner.call(ImageOwnerMethods.labelImages, request, seconds: 600)
  }
}

extension LabelImagesReply {
  package mutating func add(_ other: LabelImagesReply) {
    images = images.addingClamped(other.images)
    changed = changed.addingClamped(other.changed)
    outranked = outranked.addingClamped(other.outranked)
  }
}
