import Base
import Foundation
import TestSupport
import Testing

/// `sfmedir rpc` with a running cluster.
@Suite(.serialized, .timeLimit(.minutes(3))) struct InspectionTests {
  @Test func allDaemonsCanBeInspected() async throws {
    try await TestCluster.run(slaves: 3) { cluster in
      let methods = try await cluster.lines(of: ["rpc", "list"])
      for role in ["kce", "mcs", "mo", "mu", "scs"] {
        let names = methods.filter { $0["role"]?.text == role }.compactMap {
          $0["method"]?.text
        }
        #expect(names.contains("grpc.health.v1.Health/Watch"), "\(role)")
        #expect(names.contains("sfmedir.v1.Reflection/ListMethods"), "\(role)")
        #expect(names.count > 5, "\(role)")
      }

      let described = try await cluster.lines(of: ["rpc", "describe", "HasImages"])
      #expect(described.compactMap { $0["type"]?.text } == ["method", "message", "message"])

      // The certificate decides, not the source of the address.
      for node in ["kce-1", "mcs-1", "mcs-2", "mo-1", "mu-1", "scs-2"] {
        let health = try await cluster.run(["rpc", "health", "--node", node])
        #expect(health.status == 0, "\(node): \(health.errors)")
        #expect(health.lines.map { $0["node"]?.text } == [node])
        #expect(health.lines.first?["status"]?.text == "SERVING")
      }
      #expect(try await cluster.run(["rpc", "health", "--node", "scs-9"]).status == 66)
      #expect(try await cluster.run(["rpc", "health", "nobody"]).status == 66)

      let status = try await cluster.lines(of: ["rpc", "call", "SlaveStatus", "--node", "scs-2"])
      #expect(status.last?["replies"]?.number == 1)
      // Several daemons offer the method; operators may not call it; the field and the method do
      // not exist.
      #expect(try await cluster.run(["rpc", "call", "SlaveStatus"]).status == 64)
      #expect(try await cluster.run(["rpc", "call", "HasImages"]).status == 64)
      #expect(try await cluster.run(["rpc", "call", "HasImages", "--node", "mcs-2"]).status == 77)
      let wrong = try await cluster.run(["rpc", "call", "RotateKeys", "--json-in", #"{"kinds":1}"#])
      #expect(wrong.status == 65)
      #expect(wrong.errors.contains("kinds"))
      #expect(try await cluster.run(["rpc", "call", "Nothing"]).status == 66)

      try await cluster.kill("scs-3")
      let health = try await cluster.run(["rpc", "health"])
      #expect(health.status == 1)
      #expect(
        health.lines.filter { $0["status"]?.text != "SERVING" }.map { $0["node"]?.text } == [
          "scs-3"
        ]
      )
      #expect(try await cluster.run(["rpc", "health", "--node", "scs-3"]).status == 69)
    }
  }

  /// Stores and fetches an image only through methods that are known by reflection.
  @Test func imagesAreStoredAndFetchedByRPC() async throws {
    try await TestCluster.run(slaves: 3) { cluster in
      let file = try #require(try await cluster.files(in: cluster.phantoms(1)).first)
      let bytes = try Data(contentsOf: URL(fileURLWithPath: file))
      try await cluster.lines(of: [
        "rpc", "call", "StoreImage", "--bulk-in", file, "--json-in",
        #"{"fileName":"x.png","fileBytes":"\#(bytes.count)"}"#,
      ])
      let listed = try await cluster.run(["ls"]).lines
      let ids = listed.compactMap { $0["image_id"]?.text }
      let id = try #require(ids.first)
      let raw = Data(try #require([UInt8](hex: id))).base64EncodedString()
      let out = cluster.directory.path("out")
      let fetch = [
        "rpc", "call", "ImageUser/GetImage", "--json-in", #"{"imageId":"\#(raw)"}"#, "--bulk-out",
        out,
      ]
      let fetched = try await cluster.lines(of: fetch)
      #expect(try Data(contentsOf: URL(fileURLWithPath: out)) == bytes)
      #expect(fetched.last?["bulk_bytes"]?.number == Double(bytes.count))
      // An existing file is kept.
      #expect(try await cluster.run(fetch).status == 74)
    }
  }
}
