#include "onnx_file.hpp"

#include <algorithm>
#include <cstdint>
#include <cstring>
#include <map>
#include <stdexcept>

namespace {

// The numbers of the fields in onnx.proto.
enum { model_graph = 7, model_metadata = 14, entry_key = 1, entry_value = 2 };
enum { graph_node = 1, graph_input = 11, graph_value_info = 13 };
enum { node_input = 1, node_output = 2, node_operator = 4, node_attribute = 5 };
enum { attribute_name = 1, attribute_float = 2, attribute_tensor = 5, attribute_integers = 8 };
enum { attribute_type = 20, type_float = 1, type_integers = 7 };
enum { tensor_dimensions = 1, tensor_floats = 4, tensor_bytes = 9 };
enum { value_name = 1, value_type = 2, type_tensor = 1, tensor_element = 1, tensor_shape = 2 };
enum { shape_dimension = 1, dimension_value = 1 };

enum Wire { varint = 0, fixed64 = 1, delimited = 2, fixed32 = 5 };

std::string encoded_varint(uint64_t value) {
    std::string bytes;
    for (; value >= 128; value >>= 7) bytes += char(value | 128);
    return bytes + char(value);
}

uint64_t take_varint(std::string_view &rest) {
    uint64_t value = 0;
    for (int shift = 0; shift < 64 && !rest.empty(); shift += 7) {
        const uint8_t byte = uint8_t(rest[0]);
        rest.remove_prefix(1);
        value |= uint64_t(byte & 127) << shift;
        if (byte < 128) return value;
    }
    throw std::runtime_error("it is not an ONNX file");
}

/// A protobuf message without its schema, so that unknown fields stay as they are.
class Message {
  public:
    Message() = default;

    explicit Message(std::string_view rest) {
        while (!rest.empty()) {
            const uint64_t key = take_varint(rest);
            const int wire = key & 7;
            if (wire == varint) {
                add_number(int(key >> 3), take_varint(rest));
                continue;
            }
            const uint64_t size = wire == delimited ? take_varint(rest) : wire == fixed32 ? 4 : 8;
            if (size > rest.size() || (wire != delimited && wire != fixed32 && wire != fixed64))
                throw std::runtime_error("it is not an ONNX file, or is cut off");
            add(int(key >> 3), std::string(rest.substr(0, size)), wire);
            rest.remove_prefix(size);
        }
    }

    std::vector<std::string> all(int number) const {
        std::vector<std::string> values;
        for (const Field &field : fields)
            if (field.number == number) values.push_back(field.bytes);
        return values;
    }

    std::string first(int number) const {
        for (const Field &field : fields)
            if (field.number == number) return field.bytes;
        return "";
    }

    Message &add(int number, std::string bytes, int wire = delimited) {
        fields.push_back({number, wire, std::move(bytes)});
        return *this;
    }

    Message &add_number(int number, uint64_t value) {
        return add(number, encoded_varint(value), varint);
    }

    Message &remove(int number) {
        const auto matches = [=](const Field &field) { return field.number == number; };
        fields.erase(std::remove_if(fields.begin(), fields.end(), matches), fields.end());
        return *this;
    }

    Message &set(int number, const Message &value) {
        return remove(number).add(number, value.encoded());
    }

    std::string encoded() const {
        std::string bytes;
        for (const Field &field : fields) {
            bytes += encoded_varint(uint64_t(field.number) << 3 | unsigned(field.wire));
            if (field.wire == delimited) bytes += encoded_varint(field.bytes.size());
            bytes += field.bytes;
        }
        return bytes;
    }

  private:
    struct Field {
        int number, wire;
        std::string bytes;
    };
    std::vector<Field> fields;
};

Message tensor_of(const Message &constant) {
    return Message(Message(constant.first(node_attribute)).first(attribute_tensor));
}

std::string values_of(const Message &tensor) {
    return tensor.first(tensor_bytes) + tensor.first(tensor_floats);
}

/// OpenCV 4.6 takes the limits of Clip only as attributes.
void move_limits_to_attributes(Message &clip, const std::map<std::string, Message *> &constants) {
    const std::vector<std::string> inputs = clip.all(node_input);
    if (inputs.size() != 3) return;
    clip.remove(node_input).add(node_input, inputs[0]);
    for (size_t at : {1, 2}) {
        Message limit;
        limit.add(attribute_name, at == 1 ? "min" : "max").add_number(attribute_type, type_float);
        const std::string value = values_of(tensor_of(*constants.at(inputs[at])));
        if (value.size() != sizeof(float)) throw std::runtime_error("a limit is not a number");
        clip.add(node_attribute, limit.add(attribute_float, value, fixed32).encoded());
    }
}

/// OpenCV 4.6 broadcasts a vector only along the channels, so each step gets its own copy.
void repeat_for_each_step(Message &constant, int steps) {
    Message tensor = tensor_of(constant);
    const std::string row = values_of(tensor);
    if (tensor.all(tensor_dimensions).size() != 1 || row.size() <= sizeof(float)) return;
    tensor.remove(tensor_dimensions).remove(tensor_floats).remove(tensor_bytes);
    for (size_t count : {size_t(1), size_t(steps), row.size() / sizeof(float)})
        tensor.add_number(tensor_dimensions, count);
    std::string rows;
    for (int step = 0; step < steps; step++) rows += row;
    Message attribute(constant.first(node_attribute));
    constant.set(node_attribute, attribute.set(attribute_tensor, tensor.add(tensor_bytes, rows)));
}

/// OpenCV 4.6 does not count axes from the end. The recognizer averages over the last of three.
void name_last_axis(Message &mean) {
    Message axes;
    axes.add(attribute_name, "axes").add_number(attribute_type, type_integers);
    mean.set(node_attribute, axes.add_number(attribute_integers, 2));
}

Message fixed_input(const Message &input, const std::vector<int> &shape) {
    Message dimensions, tensor, type, result;
    for (int count : shape)
        dimensions.add(shape_dimension, Message().add_number(dimension_value, count).encoded());
    tensor.add_number(tensor_element, type_float).set(tensor_shape, dimensions);
    result.add(value_name, input.first(value_name));
    return result.set(value_type, type.set(type_tensor, tensor));
}

} // namespace

std::string importable(std::string_view file, const std::vector<int> &shape, int steps) {
    Message model(file);
    Message graph(model.first(model_graph));
    std::vector<Message> nodes;
    for (const std::string &node : graph.all(graph_node)) nodes.emplace_back(node);
    if (nodes.empty()) throw std::runtime_error("it is not an ONNX file");
    std::map<std::string, Message *> constants;
    for (Message &node : nodes) {
        const std::string kind = node.first(node_operator);
        if (kind == "Constant") constants[node.first(node_output)] = &node;
        if (kind == "Clip") move_limits_to_attributes(node, constants);
        if (steps == 0) continue;
        if (kind == "ReduceMean") name_last_axis(node);
        if (kind != "Add" && kind != "Mul") continue;
        const auto operand = constants.find(node.all(node_input).at(1));
        if (operand != constants.end()) repeat_for_each_step(*operand->second, steps);
    }
    graph.remove(graph_node).remove(graph_value_info);
    for (const Message &node : nodes) graph.add(graph_node, node.encoded());
    graph.set(graph_input, fixed_input(Message(graph.first(graph_input)), shape));
    return model.set(model_graph, graph).encoded();
}

std::string metadata(std::string_view file, std::string_view key) {
    for (const std::string &entry : Message(file).all(model_metadata))
        if (Message(entry).first(entry_key) == key) return Message(entry).first(entry_value);
    return "";
}
