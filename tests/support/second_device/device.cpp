// The backend of the second device, under PyTorch's dispatch key PrivateUse1.
//
// A card's memory is the host's. So one function, `compute`, serves nearly all operations: it checks the devices of the
// arguments, shows their memory to the CPU's kernel, and puts the results on the card.
#include <ATen/CPUGeneratorImpl.h>
#include <ATen/SDPBackend.h>
#include <ATen/autocast_mode.h>
#include <ATen/core/dispatch/Dispatcher.h>
#include <ATen/native/transformers/attention.h>
#include <c10/core/impl/alloc_cpu.h>
#include <c10/util/ScopeExit.h>
#include <torch/library.h>
#include <unistd.h>

#include <set>

extern "C" int visible_cards();  // of driver.cpp

namespace {

using at::Tensor;
using c10::Device;
using c10::DeviceIndex;
using c10::DispatchKey;
using c10::DispatchKeySet;
using c10::IValue;
using c10::OperatorHandle;
using torch::jit::Stack;

constexpr auto CARD = c10::DeviceType::PrivateUse1;
constexpr int MAX_CARDS = 2;

// Some of the operations for which CUDA has no deterministic kernel.
const std::set<std::string> NOT_DETERMINISTIC = {
    "aten::_adaptive_avg_pool2d_backward", "aten::grid_sampler_2d_backward", "aten::grid_sampler_3d_backward"};

thread_local DeviceIndex selected = 0;
std::atomic<pid_t> owner = 0;  // the process that has first used a card
std::atomic<size_t> largest_blocks[MAX_CARDS];

Device card(DeviceIndex index = -1) {
  return Device(CARD, index < 0 ? selected : index);
}

// Selection and memory

// Every kernel has ended when it returns, so streams and events have nothing to do.
class Selection : public c10::impl::NoOpDeviceGuardImpl<CARD> {
  DeviceIndex deviceCount() const noexcept override { return visible_cards(); }
  Device getDevice() const override { return card(); }
  void setDevice(Device device) const override { uncheckedSetDevice(device); }
  void uncheckedSetDevice(Device device) const noexcept override { selected = card(device.index()).index(); }
  Device exchangeDevice(Device device) const override {
    return card(std::exchange(selected, card(device.index()).index()));
  }
  c10::Stream getDefaultStream(Device device) const override { return c10::Stream(c10::Stream::DEFAULT, device); }
  c10::Stream getStream(Device device) const noexcept override { return getDefaultStream(device); }
  c10::Stream exchangeStream(c10::Stream stream) const noexcept override { return stream; }
  void synchronizeDevice(DeviceIndex) const override {}
  void record(void**, const c10::Stream&, DeviceIndex, c10::EventFlag) const override {}
  void block(void*, const c10::Stream&) const override {}
  bool queryEvent(void*) const override { return true; }
};
C10_REGISTER_GUARD_IMPL(PrivateUse1, Selection);

class CardAllocator : public c10::Allocator {
  c10::DataPtr allocate(size_t bytes) override {
    TORCH_CHECK(selected < visible_cards(), "CUDA error: invalid device ordinal");
    TORCH_CHECK(owner == 0 || owner == getpid(), "this process was forked from one that has used the device");
    owner = getpid();
    largest_blocks[selected] = std::max<size_t>(largest_blocks[selected], bytes);
    void* block = c10::alloc_cpu(bytes);
    return c10::DataPtr(block, block, c10::free_cpu, card());
  }
  void copy_data(void* target, const void* source, size_t bytes) const override {
    default_copy_data(target, source, bytes);
  }
};
c10::Allocator* const allocator = new CardAllocator;

// Give a storage a new block on its card, which begins with the bytes of `source`.
void refill(const c10::Storage& storage, size_t bytes, const c10::Storage& source) {
  c10::DeviceGuard guard(storage.device());
  c10::DataPtr block = allocator->allocate(bytes);
  std::copy_n(static_cast<const char*>(source.data()), std::min(bytes, source.nbytes()), static_cast<char*>(block.get()));
  storage.set_data_ptr_noswap(std::move(block));
  storage.set_nbytes(bytes);
}

void copy_geometry(const Tensor& target, const Tensor& source) {
  target.unsafeGetTensorImpl()->set_sizes_and_strides(source.sizes(), source.strides(), source.storage_offset());
}

Tensor tensor_like(const Tensor& model, c10::Storage storage, DispatchKey backend) {
  Tensor tensor(c10::make_intrusive<c10::TensorImpl>(std::move(storage), DispatchKeySet(backend), model.dtype()));
  copy_geometry(tensor, model);
  tensor._set_conj(model.is_conj());
  tensor._set_neg(model.is_neg());
  return tensor;
}

// Return a CPU tensor that borrows a tensor's memory.
Tensor host_alias(const Tensor& tensor) {
  if (tensor.is_cpu()) {
    return tensor;
  }
  c10::DataPtr borrowed(tensor.storage().mutable_data(), c10::kCPU);
  c10::Storage storage({}, tensor.storage().nbytes(), std::move(borrowed), at::getCPUAllocator(), /*resizable=*/true);
  return tensor_like(tensor, storage, DispatchKey::CPU);
}

// Copy a CPU tensor to the selected card.
Tensor uploaded(const Tensor& tensor) {
  c10::Storage storage({}, 0, allocator, /*resizable=*/true);
  refill(storage, tensor.storage().nbytes(), tensor.storage());
  return tensor_like(tensor, storage, DispatchKey::PrivateUse1);
}

// Random numbers

// As on CUDA, the state is a seed and a counter. It does not fit a CPU's generator, and gives other numbers.
class CardGenerator : public c10::GeneratorImpl {
 public:
  explicit CardGenerator(Device device) : GeneratorImpl(device, DispatchKeySet(DispatchKey::PrivateUse1)) {}
  void set_current_seed(uint64_t seed) override { state_ = {seed, 0}; }
  uint64_t current_seed() const override { return state_.seed; }
  void set_offset(uint64_t offset) override { state_.offset = offset; }
  uint64_t get_offset() const override { return state_.offset; }
  uint64_t seed() override {
    set_current_seed(c10::detail::getNonDeterministicRandom());
    return state_.seed;
  }
  void set_state(const c10::TensorImpl& bytes) override {
    TORCH_CHECK(bytes.is_cpu() && bytes.numel() == sizeof state_, "RNG state is wrong size");
    std::memcpy(&state_, bytes.data(), sizeof state_);
  }
  c10::intrusive_ptr<c10::TensorImpl> get_state() const override {
    c10::Storage storage({}, sizeof state_, at::getCPUAllocator());
    std::memcpy(storage.mutable_data(), &state_, sizeof state_);
    auto type = c10::scalarTypeToTypeMeta(at::kByte);
    auto bytes = c10::make_intrusive<c10::TensorImpl>(std::move(storage), DispatchKeySet(DispatchKey::CPU), type);
    bytes->set_sizes_contiguous({sizeof state_});
    return bytes;
  }

 private:
  GeneratorImpl* clone_impl() const override {
    auto* clone = new CardGenerator(device_);
    clone->state_ = state_;
    return clone;
  }
  struct {
    uint64_t seed = c10::default_rng_seed_val;
    uint64_t offset = 0;
  } state_;
};

const at::Generator& default_generator(DeviceIndex index) {
  static const auto* generators = new at::Generator[MAX_CARDS]{
      at::make_generator<CardGenerator>(card(0)), at::make_generator<CardGenerator>(card(1))};
  return generators[card(index).index()];
}

// Return the seed with which the CPU computes a card's next random operation.
uint64_t next_seed(at::Generator generator) {
  generator.set_offset(generator.get_offset() + 1);
  return std::hash<std::string>()(c10::str(generator.current_seed(), "/", generator.get_offset()));
}

class Accelerator : public at::PrivateUse1HooksInterface {
  bool isBuilt() const override { return true; }
  bool isAvailable() const override { return visible_cards() > 0; }
  bool hasPrimaryContext(DeviceIndex) const override { return owner != 0; }
  const at::Generator& getDefaultGenerator(DeviceIndex index) const override { return default_generator(index); }
  at::Generator getNewGenerator(DeviceIndex index) const override {
    return at::make_generator<CardGenerator>(card(index));
  }
  c10::Allocator* getPinnedMemoryAllocator() const override { return at::getCPUAllocator(); }
  void resizePrivateUse1Bytes(const c10::Storage& storage, size_t bytes) const override {
    refill(storage, bytes, storage);
  }
};

// Operations

// Replace each tensor of an argument or a result. A list is copied, since it belongs to the caller.
void replace_tensors(IValue& value, c10::function_ref<Tensor(const Tensor&)> replacement) {
  if (value.isList()) {
    auto items = value.toList().copy();
    for (size_t at = 0; at < items.size(); at++) {
      IValue item = items.get(at);
      replace_tensors(item, replacement);
      items.set(at, item);
    }
    value = items;
  } else if (value.isTensor() && value.toTensor().defined()) {
    value = replacement(value.toTensor());
  }
}

// One call of an operation, on its way to the CPU and back.
struct Call {
  const std::string& name;
  std::optional<Device> device;
  std::optional<at::Generator> generator;
  std::vector<Tensor> targets;  // the tensors that it writes to
  std::vector<Tensor> aliases;  // their twins on the CPU

  void lower(const c10::Argument& argument, IValue& value) {
    if (value.isDevice()) {
      require(card(value.toDevice().index()));
      value = Device(c10::kCPU);
    } else if (value.isGenerator()) {
      generator = std::exchange(value, IValue()).toGenerator();
      TORCH_CHECK(generator->device().type() == CARD, name, " on a card has got a generator of the CPU");
    }
    const bool is_target = argument.alias_info() != nullptr && argument.alias_info()->isWrite();
    const bool is_subscript = argument.name() == "indices" && value.isList();
    replace_tensors(value, [&](const Tensor& tensor) {
      const bool is_number = tensor.dim() == 0 && !is_target;
      if (!tensor.is_cpu() || !(is_number || is_subscript)) {  // CUDA takes these two from the CPU
        require(tensor.device());
      }
      if (!is_target) {
        return host_alias(tensor);
      }
      targets.push_back(tensor);
      return aliases.emplace_back(host_alias(tensor));
    });
  }

  void require(Device found) {
    const bool is_same = found.type() == CARD && found == device.value_or(found);
    TORCH_CHECK(is_same, "Expected all tensors to be on the same device, but ", name, " has got one on ", found);
    device = found;
  }

  // A kernel may resize its targets, which gives an alias memory of its own.
  void follow_resizes() const {
    for (size_t at = 0; at < targets.size(); at++) {
      const c10::Storage& host = aliases[at].storage();
      if (host.data() != targets[at].storage().data()) {
        refill(targets[at].storage(), host.nbytes(), host);
      }
      if (targets[at].sizes() != aliases[at].sizes() || targets[at].strides() != aliases[at].strides()) {
        copy_geometry(targets[at], aliases[at]);
      }
    }
  }

  Tensor lifted(const Tensor& result) const {
    for (size_t at = 0; at < targets.size(); at++) {
      if (result.is_same(aliases[at])) {
        return targets[at];
      }
    }
    return uploaded(result);
  }
};

void call_cpu_kernel(const OperatorHandle& operation, Stack* stack) {
  operation.redispatchBoxed(DispatchKeySet(DispatchKey::CPU), stack);
}

// The CPU's generator draws the numbers, and is then as before.
void call_with_seed(const OperatorHandle& operation, Stack* stack, uint64_t seed) {
  at::Generator host = at::detail::getDefaultCPUGenerator();
  auto restore = c10::make_scope_exit([&, state = host.get_state()] { host.set_state(state); });
  host.set_current_seed(seed);
  call_cpu_kernel(operation, stack);
}

// Views, `set_` and `resize_` only describe memory, so the CPU's kernels work on any device's tensors.
bool only_describes_memory(const c10::FunctionSchema& schema) {
  const auto* alias = schema.returns().empty() ? nullptr : schema.returns()[0].alias_info();
  const auto& name = schema.name();
  return (alias && !alias->isWrite()) || name == "aten::set_" || name == "aten::resize_" || name == "aten::is_set_to";
}

void compute(const OperatorHandle& operation, Stack* stack) {
  const auto& schema = operation.schema();
  const size_t bottom = stack->size() - schema.arguments().size();
  at::AutoDispatchBelowADInplaceOrView without_autograd;
  if (only_describes_memory(schema)) {
    c10::DeviceGuard guard(stack->at(bottom).toTensor().device());
    return call_cpu_kernel(operation, stack);
  }
  Call call{schema.name()};
  const Stack lenders(stack->begin() + bottom, stack->end());  // keeps the memory of the aliases alive
  for (size_t at = 0; at < lenders.size(); at++) {
    call.lower(schema.arguments()[at], stack->at(bottom + at));
  }
  c10::DeviceGuard guard(call.device.value_or(card()));
  if (NOT_DETERMINISTIC.count(call.name)) {
    at::globalContext().alertNotDeterministic(call.name.substr(call.name.rfind(':') + 1));
  }
  const bool is_attention = call.name.find("attention") != std::string::npos;  // has the tag, but no dropout here
  if (operation.hasTag(at::Tag::nondeterministic_seeded) && !is_attention) {
    call_with_seed(operation, stack, next_seed(call.generator.value_or(default_generator(selected))));
  } else {
    call_cpu_kernel(operation, stack);
  }
  call.follow_resizes();
  for (size_t at = bottom; at < stack->size(); at++) {
    replace_tensors(stack->at(at), [&](const Tensor& result) { return call.lifted(result); });
  }
}

// The only operation that takes tensors of two devices.
Tensor copy_between(const Tensor& source, const Tensor& target, bool /*non_blocking*/) {
  at::AutoDispatchBelowADInplaceOrView without_autograd;
  host_alias(target).copy_(host_alias(source));
  return target;
}

// With this, `Module.to` keeps the parameters' objects, as on CUDA. Optimizers and tied weights rely on that.
bool can_exchange_data(const Tensor& first, const Tensor& second) {
  return !first.is_meta() && !second.is_meta() && first.layout() == second.layout();
}

// Choose CUDA's fused attention where the CPU's can stand in for it; see attention.py.
int64_t choose_attention(const Tensor& query, const Tensor& key, const Tensor& value, const std::optional<Tensor>& mask,
                         double dropout, bool /*is_causal*/, std::optional<double> /*scale*/, bool /*enable_gqa*/) {
  const bool is_plain = query.dim() == 4 && query.sizes() == key.sizes() && query.sizes() == value.sizes();
  const bool is_fused = is_plain && dropout == 0 && !(mask && mask->requires_grad());
  return static_cast<int64_t>(is_fused ? at::SDPBackend::efficient_attention : at::SDPBackend::math);
}

// Mixed precision

template <bool IS_LOWERED>
void autocast(const OperatorHandle& operation, Stack* stack) {
  c10::impl::ExcludeDispatchKeyGuard once(DispatchKey::AutocastPrivateUse1);
  const auto type = IS_LOWERED ? at::autocast::get_autocast_dtype(CARD) : at::kFloat;
  for (size_t at = stack->size() - operation.schema().arguments().size(); at < stack->size(); at++) {
    replace_tensors(stack->at(at), [&](const Tensor& tensor) { return at::autocast::cached_cast(type, tensor, CARD); });
  }
  operation.callBoxed(stack);
}

template <c10::KernelFunction::BoxedKernelFunction* FUNCTION>
torch::CppFunction boxed() {
  return torch::CppFunction::makeFromBoxedFunction<FUNCTION>();
}

}  // namespace

TORCH_LIBRARY_IMPL(_, PrivateUse1, library) {
  c10::SetAllocator(CARD, allocator);
  at::RegisterPrivateUse1HooksInterface(new Accelerator);
  at::native::_fused_sdp_choice_stub.set_privateuse1_dispatch_ptr(choose_attention);
  library.fallback(boxed<compute>());
}

TORCH_LIBRARY_IMPL(aten, PrivateUse1, library) {
  library.impl("_copy_from", copy_between);
  library.impl("_has_compatible_shallow_copy_type", can_exchange_data);
  library.impl("convolution", boxed<compute>());
  library.impl("convolution_backward", boxed<compute>());
  // An operation's generic kernel would win over the fallback, and may round otherwise than the CPU's.
  auto& dispatcher = c10::Dispatcher::singleton();
  for (const auto& name : dispatcher.getAllOpNames()) {
    const auto operation = *dispatcher.findOp(name);
    const bool has_generic_kernel = operation.hasKernelForDispatchKey(DispatchKey::CompositeExplicitAutograd) ||
        operation.hasKernelForDispatchKey(DispatchKey::CompositeExplicitAutogradNonFunctional);
    if (name.name.starts_with("aten::") && has_generic_kernel && operation.hasKernelForDispatchKey(DispatchKey::CPU)) {
      library.impl(c10::toString(name).c_str(), boxed<compute>());
    }
  }
}

TORCH_LIBRARY_IMPL(_, AutocastPrivateUse1, library) {
  library.fallback(torch::CppFunction::makeFallthrough());
}

// PyTorch's header lists the operations that CUDA computes in 16 bits, and those that it keeps in 32.
#define QUOTED(name, ...) #name __VA_OPT__("." #__VA_ARGS__),
TORCH_LIBRARY_IMPL(aten, AutocastPrivateUse1, library) {
  for (const char* name : {AT_FORALL_LOWER_PRECISION_FP(QUOTED)}) {
    library.impl(name, boxed<autocast<true>>());
  }
  for (const char* name : {AT_FORALL_FP32(QUOTED) AT_FORALL_FP32_SET_OPT_DTYPE(QUOTED)}) {
    library.impl(name, boxed<autocast<false>>());
  }
}

// For runtime.py

TORCH_LIBRARY(second_device, library) {
  library.def("default_generator", [](int64_t index) -> at::Generator { return default_generator(index); });
}

extern "C" {
int selected_card() { return selected; }
void select_card(int index) { selected = index; }
int owning_process() { return owner; }
size_t largest_block(int index) { return largest_blocks[index]; }
}
