import Base
import Dicom
import DicomNetwork
import HTTP
import Messages
import RPC
import Transport

/// Sends files and requests to the site `main` through its command line, web server and gateway.
final class Doors: @unchecked Sendable {
  enum Door: String, CaseIterable {
    case commandLine = "upload"
    case page
    case stow = "STOW-RS"
    case gateway = "C-STORE"
  }

  static let gatewaySettings = ["[[senders]]", "title = \"SCANNER\"", "from = [\"10.0.0.0/16\"]"]

  private let cluster: Cluster
  private let scanner = Host("scanner")
  private var token = ""
  private var sent = 0

  init(_ cluster: Cluster) { self.cluster = cluster }

  /// Sends a file until the archive has given its verdict on it, whichever that is.
  func send(_ file: [UInt8], through door: Door) async {
    trace.count("doors: \(door.rawValue)")
    switch door {
    case .commandLine:
      sent += 1
      let path = "/scans/sent-\(sent)"
      cluster.sfmedir.host.put(file, at: path)
      await cluster.sfmedir.insist("upload \(path)") { outcome in
        outcome.isSuccess || outcome["file"].contains { $0.string("status") == "skipped" }
      }
    case .page:
      await insist("POST", "/api/files", query: [("name", "a.dcm")], body: file) { answer in
        answer.status < 300 || answer.text.contains("\"dropped\"")
      }
    case .stow:
      let start = Array("--part\r\nContent-Type: application/dicom\r\n\r\n".utf8)
      await insist(
        "POST", "/dicomweb/studies",
        type: "multipart/related; type=\"application/dicom\"; boundary=part",
        body: start + file + "\r\n--part--\r\n".utf8
      ) { $0.status == 200 || $0.text.contains("Dropped: ") }
    case .gateway:
      await eventually("C-STORE") { try await store(file) }
      await cluster.sfmedir.insist("admin pacs status") {
        $0["gateway"].first?.integer("waiting") == 0
      }
    }
  }

  /// Repeats a request of the HTTP API until its answer is final.
  @discardableResult func insist(
    _ method: String, _ path: String, query: [(String, String)] = [],
    type: String = "application/json", body: [UInt8] = [],
    until isFinal: (WebPort.Answer) -> Bool = { $0.status == 200 }
  ) async -> WebPort.Answer {
    await eventually("\(method) \(path)") {
      if token.isEmpty { await logIn() }
      trace("browser", "\(method) \(path)")
      let request = HTTPRequest(
        method: method, path: path, query: query,
        fields: ["authorization": "Bearer \(token)", "content-type": type], body: HTTPBody(body))
      guard let answer = await cluster[.web][0].webPort?.send(request) else {
        throw NotYet("no answer")
      }
      trace("browser", "  \(answer.status)")
      // Tokens end with the time that a run skips.
      if answer.status == 401 { token = "" }
      guard answer.status != 401, isFinal(answer) else {
        throw NotYet("\(answer.status) \(answer.text.prefix(400))")
      }
      return answer
    }
  }

  private func logIn() async {
    let made = await cluster.sfmedir.insist("admin web account desk --role reader --role uploader")
    token = made["account"][0].string("token") ?? ""
  }

  private func store(_ file: [UInt8]) async throws {
    trace("scanner", "C-STORE")
    let address = Address(host: cluster[.gateway][0].host.name, port: 11112)
    try await scanner.run { _ in
      let object = try DicomObject(file)
      let syntax = Syntax(object.dataSet.string(.classUID) ?? "", object.transferSyntax)
      let group = EventLoopGroup(count: 1)
      defer { withExtendedLifetime(group) {} }
      let loop = group.nextLoop()
      try await withTaskExecutorPreference(loop) {
        try await Association.with(
          Negotiation(from: "SCANNER", to: "SFMEDIR", proposing: [syntax]), at: address, loop: loop,
          timeout: .seconds(30)
        ) { gateway in
          let uid = object.dataSet.string(.instanceUID) ?? ""
          let request = Command(.store, syntax, [.affectedInstance: uid])
          try await gateway.send(request)
          try await gateway.send(data: Array(file[object.dataSetOffset...]))
          _ = try await gateway.finish(request)
        }
      }
    }
  }
}

extension WebPort.Answer {
  var text: String { String(decoding: body, as: UTF8.self) }
}
