import Base
import Dicom
import DicomNetwork
import Glibc
import Messages
import RPC
import Transport

/// A hospital's PACS, which answers the C-FIND and C-MOVE requests of the gateway's mirror. Each of
/// its studies has one object.
final class PACS: ListenerOwner, @unchecked Sendable {
  static let gatewaySettings = [
    "[[pacs]]", "title = \"PACS\"", "from = [\"10.0.0.0/16\"]", "address = \"hospital:104\"",
  ]

  var objects: [DataSet] = []
  /// The name of the gateway's host.
  var gateway = ""

  private let host = Host("hospital")
  private let sockets = AsyncStream<AcceptedSocket>.makeStream()

  private static let timeout = Duration.seconds(100)
  private static let matched: [DicomTag] = [
    .studyUID, .seriesUID, .instanceUID, .studyDate, DicomTag(0x0008, 0x0030, .tm), .patientID,
    .patientName, .accession, .instanceNumber,
  ]
  /// The numbers of a study's series and instances, and of a series' instances.
  private static let counts = [
    DicomTag(0x0020, 0x1206, .is), DicomTag(0x0020, 0x1208, .is), DicomTag(0x0020, 0x1209, .is),
  ]

  init() {
    Task { try? await host.run { [self] _ in try await listen() } }
  }

  func accepted(_ socket: AcceptedSocket) { sockets.continuation.yield(socket) }
  func acceptingPaused() {}

  private func listen() async throws {
    let group = EventLoopGroup(count: 1)
    let loop = group.nextLoop()
    let listener = try Listener(address: Address(host: "0.0.0.0", port: 104), loop: loop)
    defer { withExtendedLifetime((group, listener)) {} }
    loop.execute { [self] in listener.start(owner: self) }
    for await socket in sockets.stream {
      Task(executorPreference: loop) {
        let peer = Association(socket.plainTransport(on: loop), timeout: Self.timeout)
        defer { peer.abort() }
        try? await self.serve(peer, on: loop)
      }
    }
  }

  private func serve(_ peer: Association, on loop: EventLoop) async throws {
    _ = try await peer.receiveRequest(within: Self.timeout)
    try await peer.accept { $1.first }
    while true {
      let command = try await peer.receiveCommand()
      let keys = try await peer.receiveDataSet(of: command, maximumBytes: 1 << 20)
      let found = objects.filter { Self.matches($0, keys) }
      var last = command.response(.success)
      if command.operation == .find {
        for object in found { try await answer(command, with: object, to: peer) }
      } else if command.operation == .move {
        trace("hospital", "C-MOVE of \(found.count) objects")
        for object in found { try await send(object, on: loop) }
        last.fields.set(.completedOperations, found.count)
      }
      try await peer.send(last)
    }
  }

  private static func matches(_ object: DataSet, _ keys: DataSet) -> Bool {
    matched.allSatisfy { tag in
      guard let key = keys.string(tag), !key.isEmpty else { return true }
      let value = object.string(tag) ?? ""
      if tag.vr == .ui { return key.split(separator: "\\").contains(value[...]) }
      guard tag.vr == .da || tag.vr == .tm, key.contains("-") else {
        return fnmatch(key, value, 0) == 0
      }
      let ends = key.split(separator: "-", omittingEmptySubsequences: false).map(String.init)
      return !value.isEmpty && ends[0] <= value && (ends[1].isEmpty || value <= ends[1])
    }
  }

  private func answer(_ command: Command, with object: DataSet, to peer: Association) async throws {
    var match = object
    match[.pixelData] = nil
    for tag in Self.counts { match.set(tag, "1") }
    try await peer.send(command.response(.pending, hasData: true))
    try await peer.send(data: match.encoded(transferSyntax: command.syntax.transferSyntax))
  }

  private func send(_ object: DataSet, on loop: EventLoop) async throws {
    let syntax = Syntax(object.string(.classUID) ?? "", TransferSyntax.explicitLittleEndian)
    let request = Command(.store, syntax, [.affectedInstance: object.string(.instanceUID) ?? ""])
    try await Association.with(
      Negotiation(from: "PACS", to: "SFMEDIR", proposing: [syntax]),
      at: Address(host: gateway, port: 11112), loop: loop, timeout: Self.timeout
    ) { _ = try await $0.call(request, object) }
  }
}
