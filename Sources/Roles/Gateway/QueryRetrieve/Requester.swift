import Dicom
import DicomNetwork

/// The peer that waits for the responses to a C-FIND, C-MOVE or C-GET.
final class Requester {
  /// The error that is thrown when the peer has sent C-CANCEL.
  struct Cancelled: Error {}

  let association: Association
  let request: Command
  private var hasCancelled = false

  init(_ request: Command, over association: Association) {
    self.request = request
    self.association = association
  }

  /// Throws ``Cancelled`` if the peer has cancelled the request, or another error if the peer is
  /// gone.
  func checkCancellation() async throws {
    if await association.hasInput { try note(await association.receiveCommand()) }
    if hasCancelled { throw Cancelled() }
  }

  /// Takes a command that the peer has sent during the request. Only C-CANCEL is allowed.
  func note(_ command: Command) throws {
    guard command.operation == .cancel, !command.hasData else { throw Association.disorder }
    if command.cancels(request) { hasCancelled = true }
  }

  func respond(
    _ status: Status, _ data: DataSet? = nil, counts: [DicomTag: Int] = [:], comment: String = ""
  ) async throws {
    var response = request.response(status, hasData: data != nil, comment: comment)
    for (tag, count) in counts { response.fields.set(tag, count) }
    try await association.send(response)
    if let data {
      try await association.send(data: data.encoded(transferSyntax: request.syntax.transferSyntax))
    }
  }
}
