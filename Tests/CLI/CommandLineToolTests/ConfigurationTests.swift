import Base
import Enrollment
import Foundation
import Glibc
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import ClusterClient
@testable import Terminal

@Suite(.computes) struct ConfigurationTests {
  private let folder: TemporaryDirectory

  init() throws { folder = try TemporaryDirectory() }

  private func find(
    _ option: String? = nil, _ environment: [String: String] = [:], exists: Set<String> = []
  ) -> String? {
    ClientConfiguration.find(
      option: option, environment: { environment[$0] }, exists: exists.contains)
  }

  @Test func configurationFilesHaveAnOrder() {
    let home = ["HOME": "/h"]
    let personal = "/h/.config/sfmedir/cli.toml"
    #expect(find("x", ["SFMEDIR_CONFIG": "y"]) == "x")
    #expect(find(nil, ["SFMEDIR_CONFIG": "y"], exists: ["./sfmedir-dev/cli.toml"]) == "y")
    // A shared folder may contain someone else's cluster.
    #expect(find(nil, home, exists: ["./sfmedir-dev/cli.toml", personal]) == personal)
    #expect(find(nil, home, exists: ["./sfmedir-dev/cli.toml"]) == "./sfmedir-dev/cli.toml")
    #expect(find(nil, home, exists: [personal]) == personal)
    #expect(find(nil, ["SFMEDIR_CONFIG": ""], exists: [personal]) == nil)
    #expect(find() == nil)
  }

  @Test func theExampleFileIsValid() throws {
    let root = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
      .deletingLastPathComponent()
      .deletingLastPathComponent().deletingLastPathComponent()
    let path = root.appendingPathComponent("cluster/config/cli.toml").path
    #expect(try ClientConfiguration.load(option: path).cluster == "hospital")
  }

  /// In a shared folder, someone else could have written the file to receive the images.
  @Test func filesThatOthersCanWriteAreNotTrusted() throws {
    let path = "\(folder.path)/cli.toml"
    #expect(!Runtime.disk.isOwn(path))
    try Runtime.disk.write([], to: path)
    for (mode, isOwn) in [(0o600, true), (0o644, true), (0o620, false), (0o602, false)] {
      #expect(chmod(path, mode_t(mode)) == 0)
      #expect(Runtime.disk.isOwn(path) == isOwn, "mode \(String(mode, radix: 8))")
    }
  }

  /// The exit status for an invalid file.
  private func status(_ file: String) -> Base.ExitStatus? {
    #expect(throws: CommandFailure.self) {
      try ClientConfiguration.load(option: folder.path(file))
    }?.status
  }

  private let valid = """
    cluster = "dev"
    state_directory = "/s"
    key_control = "127.0.0.1:7400"
    image_owner = "127.0.0.1:7401"

    """

  @Test func daemonsOfOtherSitesHaveTheNameInTheirCertificate() throws {
    try folder.write("north", text: valid + "image_owner_node = \"north/mo-1\"\n")
    let configuration = try ClientConfiguration.load(option: "\(folder.path)/north")
    #expect(
      configuration.imageOwners.first?.node == Identity(uri: "sfmedir://dev/north/mo/mo-1")?.node)
    // Nodes of the main site have no site prefix: each node has one name.
    for name in ["main/mo-1", "North/mo-1", "north/", "a/b/c"] {
      try folder.write("wrong", text: valid + "image_owner_node = \"\(name)\"\n")
      #expect(status("wrong") == .configuration)
    }
  }

  @Test func severalDaemonsKeepTheirOrderAndReachNewPeople() throws {
    let addresses = #"image_user = ["b:2","a:1"]"# + "\n"
    let names = #"image_user_node = ["mu-2","mu-1"]"# + "\n"
    try folder.write("two", text: valid + addresses + names)
    let configuration = try ClientConfiguration.load(option: folder.path("two"))
    #expect(configuration.sharedSettings(isOwnSite: true).contains(addresses + names))
    for wrong in [
      names, addresses + "image_user_node = 'mu-1'", "image_user = []", "image_user = ['a:1', 'b']",
    ] {
      try folder.write("wrong", text: valid + wrong)
      #expect(status("wrong") == .configuration, "\(wrong)")
    }
  }

  @Test func configurationErrorsExitWith78() throws {
    try folder.write("right.toml", text: valid)
    let configuration = try ClientConfiguration.load(option: folder.path("right.toml"))
    #expect(configuration.cluster == "dev")
    #expect("\(configuration.keyControl)" == "127.0.0.1:7400")
    #expect(configuration.imageUsers.isEmpty)
    for (name, text) in [
      ("unknown", valid + "colour = \"red\"\n"), ("address", valid + "web = \"nowhere\"\n"),
      ("syntax", valid + "master = \n"), ("missing", "cluster = \"dev\"\n"),
    ] {
      try folder.write(name, text: text)
      #expect(status(name) == .configuration)
    }
    #expect(status("none.toml") == .notFound)
  }

  @Test func aCertificateThatIsNotValidYetPointsToTheClock() {
    let early = RPCError(.unauthenticated, "certificate refused: certificate is not yet valid")
    let advice = ClusterConnection.failure(.refused(operation: "renew", early)).advice
    #expect(advice.contains("clock") && !advice.contains("join file"))
  }
}
