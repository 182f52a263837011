import Foundation
import Imaging
import TestScheduling
import Testing

@testable import HashTraining

@Suite(.computes) struct CodeSpaceTests {
  private static let list = """
    {"name": "s-1",  "classes": [
      {"name": "head: ill", "pictures": ["a/ill", "b/ill"]},
      {"name": "head: well", "pictures": ["a/well"]},
      {"name": "belly", "pictures": ["b/belly"]}
    ]}
    """

  private static func read(_ text: String) throws -> CodeSpace {
    let scratch = try Scratch()
    try scratch.write(text, to: "classes.json")
    return try CodeSpace(path: scratch.path + "/classes.json")
  }

  private static func reason(_ old: String, _ new: String) throws -> String? {
    let error = #expect(throws: CodeSpaceError.self) {
      try read(list.replacingOccurrences(of: old, with: new))
    }
    guard case .malformed(let reason) = error else { return nil }
    return reason
  }

  @Test func readsAListOfClasses() throws {
    let space = try Self.read(Self.list)
    #expect(space.name == "s-1")
    #expect(space.classes.map(\.name) == ["head: ill", "head: well", "belly"])
  }

  @Test func readsTheListOfTheProject() throws {
    let root = URL(filePath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
      .deletingLastPathComponent()
      .deletingLastPathComponent()
    let space = try CodeSpace(path: root.path + "/Models/classes.json")
    #expect(space.name == "radiology-1")
    // The position of a class determines its codeword and must never change.
    #expect(space.classes[0].name == "brain MRI: glioma" && space.classes[23].name == "knee X-ray")
  }

  @Test func refusesContradictoryLists() throws {
    #expect(try Self.reason("s-1", "S 1")?.contains("its name is 'S 1'") == true)
    #expect(try Self.reason("head: well", "belly") == "the class 'belly' is listed twice")
    #expect(try Self.reason("a/well", "b/ill") == "the pictures 'b/ill' belong to two classes")
    #expect(try Self.reason("classes", "groups")?.contains("not a list of classes") == true)
    let single = #"{"name": "s",  "classes": [{"name": "a", "#
    #expect(
      try Self.reason(Self.list, single + #""pictures": []}]}"#)
        == "it has 1 classes, not 2 to 256")
    #expect(throws: CodeSpaceError.self) { try CodeSpace(path: "/nowhere") }
  }

  // MARK: - Several sets

  /// Two sets with their own manifests.
  private static func sets() throws -> Scratch {
    let scratch = try Scratch()
    let rows = [
      "a": ["1.png,ill,train,g", "2.png,well,train,h", "3.png,well,test,i"],
      "b": ["1.png,ill,test,g", "2.png,belly,train,h", "3.png,belly,test,i"],
    ]
    for (set, rows) in rows {
      let text = (["path,class,split,group"] + rows).joined(separator: "\n")
      try scratch.write(text, to: "\(set)/manifest.csv")
      for number in 1...3 {
        let picture = Phantom.slice(seed: 3, index: number, side: 40).image
        try scratch.write(PngEncoder.encode(picture), to: "\(set)/\(number).png")
      }
    }
    return scratch
  }

  private static func open(
    _ scratch: Scratch, _ space: CodeSpace? = nil, leavingOut: Set<String> = []
  ) throws -> PictureFolder {
    try PictureFolder(
      directory: scratch.path, split: .group, seed: 1, codeSpace: space, leavingOut: leavingOut)
  }

  @Test func severalSetsAreReadAsOneFolder() throws {
    let scratch = try Self.sets()
    let folder = try Self.open(scratch)
    #expect(folder.classes == ["a/ill", "a/well", "b/belly", "b/ill"])
    #expect(
      folder.pictures.map(\.path)
        == ["a", "b"].flatMap { set in
          (1...3).map { "\(set)/\($0).png" }
        })
    #expect(folder.testImages == [2, 3, 5] && folder.codewords.isEmpty)
    // Groups with the same name in two sets are different people.
    #expect(folder.splitRemark == nil)
    #expect(try folder.load(side: 64).count == 6)
    try scratch.write("", to: "c/1.png")
    let error = #expect(throws: PictureFolderError.self) { try Self.open(scratch) }
    #expect(error?.description.contains("c has no manifest.csv") == true)
  }

  @Test func aCodeSpaceNamesAndNumbersTheClasses() throws {
    let scratch = try Self.sets()
    let space = try Self.read(Self.list)
    let folder = try Self.open(scratch, space)
    #expect(folder.classes == ["head: ill", "head: well", "belly"])
    #expect(folder.codewords == [0, 1, 2])
    #expect(folder.pictures.map(\.label) == [0, 1, 1, 0, 2, 2])
    let part = try Self.open(scratch, space, leavingOut: ["head: ill"])
    #expect(part.classes == ["head: well", "belly"])
    // Excluded classes keep their codewords.
    #expect(part.codewords == [1, 2] && part.pictures.map(\.label) == [0, 0, 1, 1])
    var shorter = space
    shorter.classes.removeLast()
    #expect(throws: PictureFolderError.classNotListed("b/belly", codeSpace: "s-1")) {
      try Self.open(scratch, shorter)
    }
  }
}
